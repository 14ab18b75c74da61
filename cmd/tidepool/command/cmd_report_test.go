package command

import (
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/reports"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestReportCommand replays pulls of two users, and compares the report with what they have got.
func TestReportCommand(t *testing.T) {
	o := origintest.New()
	img := o.PutImage(repo, "1", origintest.Spec{Layers: []origintest.Layer{{Size: 1 << 20}}})
	dir := t.TempDir()
	hash, err := bcrypt.GenerateFromPassword([]byte("a password"), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	users, groups := filepath.Join(dir, "users"), filepath.Join(dir, "groups")
	for name, text := range map[string]string{users: "ann:" + string(hash) + "\nbob:" + string(hash) + "\n", groups: "dev: ann bob\nops: bob\n"} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	s := running(t, origintest.Serve(t, o).URL, "access: {htpasswd: "+users+", groups: "+groups+"}\nuplink: {price: 1000}\n")
	get := func(user, path string) {
		t.Helper()
		req, err := http.NewRequest(http.MethodGet, "http://"+s.Addr.String()+"/v2/"+repo+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		if user != "" {
			req.SetBasicAuth(user, "a password")
		}
		res, err := http.DefaultClient.Do(req)
		if err != nil || res.StatusCode != http.StatusOK {
			t.Fatalf("%s: %v %v", path, res, err)
		}
		if _, err := io.Copy(io.Discard, res.Body); err != nil {
			t.Fatal(err)
		}
	}
	layer := img.Variants[0].Layers[0]
	for _, user := range []string{"ann", "bob", "bob", ""} {
		get(user, "/manifests/1")
		get(user, "/blobs/"+layer.Digest.String())
	}
	each := uint64(img.Top.Size + layer.Size)
	var doc reports.Report
	for doc.Sum.Saved.Bytes < 3*each && t.Context().Err() == nil { // a request counts when it has ended
		code, out, errs := says(t.Context(), "report", "--output", "json")
		if err := json.Unmarshal([]byte(out), &doc); code != 0 || err != nil {
			t.Fatalf("%d %s %v", code, errs, err)
		}
	}
	for what, want := range map[string]struct{ pulls, bytes, spent uint64 }{
		"user ann": {0, 0, 1}, "user bob": {2, 2 * each, 0}, "no login": {1, each, 0}, "dev": {2, 2 * each, 1}, "ops": {2, 2 * each, 0}, "docker.io": {3, 3 * each, 1},
	} {
		found := false
		for _, row := range append(append(doc.Users, doc.Groups...), doc.Upstreams...) {
			if row.Name == what {
				found = row.Saved.Pulls == want.pulls && row.Saved.Bytes == want.bytes && row.Spent == want.spent
			}
		}
		if !found {
			t.Errorf("%s: want %+v in %+v", what, want, doc)
		}
	}
	if code, out, errs := says(t.Context(), "report", "--since", "7d", "--price", "1000"); code != 0 || !strings.Contains(out, "user bob") || !strings.Contains(out, "In the last 7 days, the cache saved 3 pulls") {
		t.Errorf("%d %s %s", code, out, errs)
	}
	for line, want := range map[string]string{"": "At 1000 per gigabyte, that saved 3.15", "--price=2000": "At 2000 per gigabyte, that saved 6.31", "--price=0": ""} {
		code, out, errs := says(t.Context(), append([]string{"report"}, strings.Fields(line)...)...)
		if code != 0 || !strings.Contains(out, want) || want == "" && strings.Contains(out, "per gigabyte") {
			t.Errorf("%q: %d %s %s", line, code, out, errs)
		}
	}
	if code, out, errs := says(t.Context(), "report", "--missing"); code != 0 || !strings.Contains(out, "0 of 1 client") {
		t.Errorf("%d %s %s", code, out, errs)
	}
	if code, _, errs := says(t.Context(), "report", "--since", "90d"); code != misused || errs == "" {
		t.Errorf("%d %s", code, errs)
	}
}
