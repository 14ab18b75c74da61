package scenario

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// fromMember returns what a server answers to another member.
func (w *pool) fromMember(path, question string) *httptest.ResponseRecorder {
	answer := httptest.NewRecorder()
	w.hook.Routes().Members.ServeHTTP(answer, httptest.NewRequest(http.MethodPost, path, strings.NewReader(question)))
	return answer
}

// TestFieldsOfLaterMembersAreKept checks that what a later version adds to a recall or an admission is passed on, also after a restart.
func TestFieldsOfLaterMembersAreKept(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		w, d := inBubble(t, origintest.New()), content.Sum(nil)
		recall := `{"digest":"` + d.String() + `","image":"app","because":"GHSA-1","at":"2000-01-01T00:00:00Z","extra":"T-1"}`
		w.fromMember("/recalls", `{"whole":true,"records":[`+recall+`]}`)
		image := content.Ref{Registry: "docker.io", Repo: repo, Kind: content.KindManifest, Digest: d}
		if err := w.store.Admit(image, cache.AdmissionException{At: time.Now(), Because: "urgent", Extra: "T-1"}); err != nil {
			t.Fatal(err)
		}
		w.close()
		w.open()
		for _, path := range []string{"/recalls", "/admissions"} {
			var reply shared.Reply
			for _, q := range []shared.Question{{Step: "meet"}, {Step: "offer"}, {Step: "transfer"}} {
				q.Whole, q.Process, q.Want = true, reply.Process, reply.Offer
				question, err := json.Marshal(q)
				orFatal(t, err)
				orFatal(t, json.Unmarshal(w.fromMember(path, string(question)).Body.Bytes(), &reply))
			}
			if records := fmt.Sprintf("%s", reply.Records); !strings.Contains(records, `"extra":"T-1"`) {
				t.Errorf("%s: %s", path, records)
			}
		}
	})
}

// FuzzMemberMessages checks that each message of another member is answered with JSON or refused, and that clients are served afterwards.
func FuzzMemberMessages(f *testing.F) {
	paths := []string{"/recalls", "/recalls/user", "/recalls/pulls", "/admissions", "/admissions/admits", "/lists/members-seen", "/parts"}
	d := `"` + content.Sum(nil).String() + `"`
	for i, text := range []string{
		`{"records":[{"digest":` + d + `,"at":"2026-01-01T00:00:00Z","blobs":[` + d + `,"x"]}],"dry_run":true}`,
		d,
		`[` + d + `,""]`,
		`{"after":9,"records":[{"registry":"docker.io","repo":"a","tag":"1","named":[{"digest":` + d + `,"last":"2026-01-01T00:00:00Z"}]},7]}`,
		`{"Registry":"docker.io","Repo":"a","Kind":1,"Digest":` + d + `}`,
		`{"sum":"1","records":[{"of":"m1","at":"2026-01-01T00:00:00Z"}]}`,
		`{"digests":[` + d + `,"x"],"images":["docker.io/a:1","",":"]}`,
	} {
		f.Add(uint8(i), text)
		f.Add(uint8(i), "null")
	}
	f.Fuzz(func(t *testing.T, path uint8, text string) {
		synctest.Test(t, func(t *testing.T) {
			w := inBubble(t, origintest.New(), plan{file: fmt.Sprintf(threeDays, "")})
			if a := w.fromMember(paths[int(path)%len(paths)], text); a.Code == http.StatusOK && !json.Valid(a.Body.Bytes()) {
				t.Errorf("%s", a.Body)
			}
			w.admin("/api/v1/status").is(t, http.StatusOK)
			w.get(manifestPath("1")).is(t, http.StatusNotFound)
		})
	})
}
