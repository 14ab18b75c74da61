package scenario

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/images"
)

// TestReadersOfThePage checks what somebody sees who may pull, but has no right to admin: totals, and the images that he may pull.
func TestReadersOfThePage(t *testing.T) {
	t.Parallel()
	bubble(t, "page", func(t *testing.T) {
		w := newRuled(t)
		for _, name := range []string{"team/app", "team/deep/app", "library/app"} {
			w.get("/v2/"+name+"/manifests/latest", as("bob")...).is(t, http.StatusOK) // of ops, who may pull all
		}
		images := func(who ...string) (names []string) {
			t.Helper()
			a := w.admin("/api/v1/images", who...)
			a.is(t, http.StatusOK)
			var doc images.Images
			if err := json.Unmarshal(a.body, &doc); err != nil {
				t.Fatal(err)
			}
			for _, i := range doc.Images {
				names = append(names, i.Image)
			}
			return names
		}
		if all := images(as("bob")...); len(all) != 3 {
			t.Errorf("operators see %q", all)
		}
		if own := strings.Join(images(as("ann")...), " "); own != "docker.io/library/app:latest docker.io/team/app:latest" {
			t.Errorf("ann sees %q", own)
		}
		if own := images(as("eve")...); len(own) != 0 {
			t.Errorf("eve, who may pull nothing, sees %q", own)
		}
		for path, want := range map[string]int{
			"/": 200, "/page/page.js": 200, "/page/icon.svg": 200, "/api/v1/days": 200, "/api/v1/status": 403, "/api/v1/saved": 403,
			"/api/v1/failures": 403, "/api/v1/images/": 403, "/page/../api/v1/status": 403, "/api/v1/downloads": 403,
		} {
			w.admin(path, as("ann")...).is(t, want)
			w.admin(path).is(t, http.StatusUnauthorized)
		}
	})
}

// TestOrdersOfForeignPages checks that a web page of another site, whose name leads here, can order nothing where the rules let this
// machine's address do all. A page that was opened by any name can, if its user has logged in.
func TestOrdersOfForeignPages(t *testing.T) {
	t.Parallel()
	bubble(t, "rebinding", func(t *testing.T) {
		w := newRuled(t)
		w.close()
		w.plan.file = strings.Replace(w.plan.file, "  rules:\n", "  rules:\n    - {who: anyone, may: admin}\n", 1)
		w.open()
		order := func(headers ...string) answered {
			return w.sendTo("http://"+w.AdminAddr.String(), "POST", "/api/v1/purge", []byte(`{"images":["app"]}`),
				append([]string{"Content-Type", "application/json"}, headers...)...)
		}
		page := []string{"Origin", "http://evil.test:5001", "Sec-Fetch-Site", "same-origin", "Host", "evil.test:5001"}
		order().is(t, http.StatusOK)
		order(page...).is(t, http.StatusForbidden)
		order(append(page, as("bob")...)...).is(t, http.StatusOK)
	})
}
