//go:debug tlsmlkem=0
//go:debug tlsdemote256ecc=0

package deployed

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cache/test/tunetest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestClusterAnswersAsOneServer has every identity try every operation, under a random spelling of the name and with random further
// headers, at each of three members and as often at a single server. Both must respond, store, spend and audit the same, and neither may
// give or change what the rules deny.
func TestClusterAnswersAsOneServer(t *testing.T) {
	testenv.Slow(t)
	for i, seed := range tunetest.Seeds(t, 30, 1, 7, 8, 11, 12, 21) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			testenv.ExtendedUnless(t, i == 0)
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				single, cluster := newWorld(t, 1), newWorld(t, 3)
				for _, s := range newSteps(rand.New(rand.NewPCG(seed, 0))) {
					want, got := single.play(s), cluster.play(s)
					if i := firstDifference(want, got); i >= 0 {
						t.Errorf("%v, from member %d on:\nthe cluster: %s\none server:  %s", s, s.firstMember, lineAt(got, i), lineAt(want, i))
					}
				}
			})
		})
	}
}

func firstDifference(a, b []string) int {
	for i := range max(len(a), len(b)) {
		if lineAt(a, i) != lineAt(b, i) {
			return i
		}
	}
	return -1
}

func lineAt(lines []string, i int) string {
	if i >= len(lines) {
		return "nothing"
	}
	return lines[i]
}

// world is a site with some images, and what has been seen of it so far.
type world struct {
	*Site
	transports map[route]*http.Transport
	auditRead  map[*Instance]int // bytes
	stored     []string
	pullsLeft  int
}

func newWorld(t *testing.T, members int) *world {
	w := &world{Site: NewSite(NewLauncher(t, NewNetwork(t)), members), transports: map[route]*http.Transport{}, auditRead: map[*Instance]int{}}
	for _, m := range w.Members { // The rule must have no effect on hosted images. A Site omits them, because they cause a warning.
		m.Settings.In("admit")["rules"].([]Settings)[0]["on"] = []string{Hub + "/new/**", Hosted + "/new/**"}
		m.Settings.In("hosts")["*"] = Hosted
	}
	w.Start(w.Members...)
	w.fill()
	w.newAuditRecords()
	w.stored = w.listStored()
	w.pullsLeft = w.Hub.Spend(HubAccount, 0)
	return w
}

// play takes a step three times, beginning at another member each time, and returns all that must be the same on one server.
func (w *world) play(s step) (seen []string) {
	for turn := range 3 {
		c := &client{world: w, step: s, member: s.firstMember + turn}
		s.do(c)
		seen = append(seen, c.transcript...)
	}
	synctest.Sleep(100 * time.Millisecond) // for what follows a response
	if s.changes {
		stored := w.listStored()
		w.checkChanges(s, stored)
		w.stored = stored
		seen = append(seen, fmt.Sprint("stored: ", stored))
	}
	left := w.Hub.Spend(HubAccount, 0)
	if spent := w.pullsLeft - left; s.who == Guest && spent != 0 {
		w.T.Errorf("%v on %d servers: %d pulls were counted, want none for a share of 0%%", s, len(w.Members), spent)
	}
	seen = append(seen, fmt.Sprint("counted pulls: ", w.pullsLeft-left))
	w.pullsLeft = left
	return append(seen, w.newAuditRecords()...)
}

// listStored returns what was pushed, as REGISTRY/REPOSITORY:TAG@DIGEST.
func (w *world) listStored() (names []string) {
	var doc struct {
		Manifests []struct{ Registry, Repository, Tag, Digest string }
	}
	_, err := w.Admin(w.Members[0]).Call(w.T.Context(), http.MethodGet, "/api/v1/pushed", nil, &doc)
	w.Must(err)
	for _, m := range doc.Manifests {
		names = append(names, fmt.Sprintf("%s/%s:%s@%s", m.Registry, m.Repository, m.Tag, m.Digest[:19]))
	}
	return slices.Sorted(slices.Values(names))
}

// checkChanges fails if a step has changed what its identity may not, or an immutable tag.
func (w *world) checkChanges(s step, stored []string) {
	for _, name := range slices.Concat(stored, w.stored) {
		was, is := slices.Contains(w.stored, name), slices.Contains(stored, name)
		repo, tag, _ := strings.Cut(name, ":")
		isImmutable := was && strings.HasPrefix(repo, Hosted+"/releases/") && tag[0] != '@'
		if was != is && (!mayPush(s.who, repo) || isImmutable) {
			w.T.Errorf("%v on %d servers: %s has changed, want it to stay as it was", s, len(w.Members), name)
		}
	}
}

// checkNothingLeaks fails if a response has content that its client must not get.
func (w *world) checkNothingLeaks(s step, res *http.Response, body []byte) {
	for _, repo := range repositories() {
		isDenied := !mayPull(s.who, repo)
		// Those who may push can release a layer from quarantine by importing it.
		isQuarantined := strings.HasPrefix(repo, Hub+"/new/") && s.who != Scanner && !mayPush(s.who, repo)
		if !isDenied && !isQuarantined {
			continue
		}
		for _, part := range []origintest.Item{imageOf(repo).Top, layerOf(repo)} {
			isConfirmed := isDenied && res.Header.Get("Docker-Content-Digest") == part.Digest.String()
			if isConfirmed || bytes.Equal(body, part.Content.Bytes()) {
				w.T.Errorf("%v on %d servers: got %s of %s, want it withheld", s, len(w.Members), part.Digest, repo)
			}
		}
	}
}

// mayPull and mayPush restate the site's rules.
func mayPull(who, repo string) bool {
	if strings.HasPrefix(repo, Hosted+"/payroll/") {
		return who == Operator
	}
	return !strings.HasPrefix(repo, Private) || who == Operator || who == Developer || who == CI
}

func mayPush(who, repo string) bool {
	switch {
	case strings.HasPrefix(repo, Hosted+"/payroll/"):
		return who == Operator
	case strings.HasPrefix(repo, Hosted+"/releases/"):
		return who == Operator || who == Developer
	case strings.HasPrefix(repo, Private):
		return who == Operator || who == CI
	}
	return who == Operator || who == Developer || who == CI
}

// newAuditRecords returns what all members have added to their audit logs since the last call.
func (w *world) newAuditRecords() (records []string) {
	synctest.Wait()
	for _, m := range w.Members {
		text, err := os.ReadFile(m.Settings.In("access")["audit"].(string))
		w.Must(err)
		for line := range bytes.Lines(text[w.auditRead[m]:]) {
			var r struct {
				Action, Result, User, Client, Registry, Repository, Tag, Digest, Asked, Path string
				Status                                                                       int
			}
			w.Must(json.Unmarshal(line, &r))
			isUpload := strings.Contains(r.Path, "/blobs/uploads/") || r.Action == "push" && r.Tag == "" && r.Result != "ok"
			if isUpload { // Only the member that has an upload knows its repository.
				r.Registry, r.Repository, r.Digest, r.Asked, r.Path = "", "", "", "", ""
			}
			if r.Action != "admin" {
				records = append(records, fmt.Sprintf("audit: %+v", r))
			}
		}
		w.auditRead[m] = len(text)
	}
	return slices.Sorted(slices.Values(records))
}
