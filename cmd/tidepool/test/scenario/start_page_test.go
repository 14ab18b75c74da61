package scenario

import (
	"bytes"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestStartPageRevealsNothing checks the invariant behind the start page: every response that the client listener gives for it is the same
// on an empty server without rules and on one with users, private images and other upstreams, whoever asks. So whatever the page shows about
// a server, it has from the registry API. The browser tests check that part.
func TestStartPageRevealsNothing(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	files, err := os.ReadDir("../../../../proxy/admin/page")
	if err != nil {
		t.Fatal(err)
	}
	served := []string{"/", "/?search=team", "/page/start.js", "/page/clients.json?url=https://registry.test"}
	others := []string{"/page/", "/page/clients.json?url=http://a'b"}
	for _, f := range files {
		others = append(others, "/page/"+f.Name())
	}
	browser := []string{"Accept", "text/html,application/xhtml+xml,*/*;q=0.8"}
	bubble(t, "two servers", func(t *testing.T) {
		empty, busy := inBubble(t, origintest.New()), newRuled(t)
		busy.get("/v2/team/deep/app/manifests/latest", as("bob")...).is(t, http.StatusOK)
		for n, path := range append(served, others...) {
			want := empty.get(path, browser...)
			if n < len(served) {
				want.is(t, http.StatusOK)
			}
			for _, who := range [][]string{nil, as("ann"), as("bob"), as("eve"), as("nobody")} {
				got := busy.get(path, append(who, browser...)...)
				if got.status != want.status || !bytes.Equal(got.body, want.body) || len(got.header) != len(want.header) {
					t.Errorf("%s depends on the server or on the caller %q:\n got %s\nwant %s", path, who, got, want)
				}
			}
		}
		for _, path := range []string{"/api/v1/session", "/api/v1/tags", "/api/v1/status", "/page/../api/v1/tags"} {
			if a := empty.get(path, browser...); a.status < http.StatusBadRequest {
				t.Errorf("the client listener serves %s: %s", path, a)
			}
		}
		for _, accept := range []string{"*/*", "application/json"} {
			if a := empty.get("/", "Accept", accept); a.status != http.StatusOK || a.header.Get("Content-Type") != "text/plain" {
				t.Errorf("a client that accepts %s gets %s, want the plain response to a health check", accept, a)
			}
		}
	})
}

func TestClientConfigurationsListOnlyWhatIsServed(t *testing.T) {
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		w := inBubble(t, origintest.New(), plan{file: "well_known: false\nupstreams: {quay.io: {}, 'nexus.corp:8443': {}}"})
		const query = "?url=http://cache.test:5000"
		forAnyone, forOperators := w.get("/page/clients.json"+query).body, w.admin("/api/v1/setup/clients"+query).body
		for text, want := range map[string][2]bool{
			"/v2/quay.io": {true, true}, "/v2/mcr.microsoft.com": {false, false}, "nexus.corp": {false, true},
			"needs an alias for nexus.corp:8443": {false, true},
		} {
			if got := [2]bool{bytes.Contains(forAnyone, []byte(text)), bytes.Contains(forOperators, []byte(text))}; got != want {
				t.Errorf("%q on the start page and in the console: %v, want %v", text, got, want)
			}
		}
	})
}

func TestPagesOfferOnlyWhatTheServerMirrors(t *testing.T) {
	testenv.Slow(t)
	bubble(t, "without Docker Hub", func(t *testing.T) {
		w := fill(t, plan{net: new(origintest.Net), registries: map[string]string{"quay.io": "http://quay.test"},
			file: "well_known: false\ndefault_upstream: quay.io"})
		doc := docOf[struct {
			Example string
			Clients []struct{ Client, Config string }
		}](t, w, "/api/v1/setup/clients?url=http://tidepool.test:5000")
		if !strings.HasPrefix(doc.Example, "quay.io/") || len(doc.Clients) == 0 {
			t.Errorf("the example is %q, for %d clients", doc.Example, len(doc.Clients))
		}
		for _, c := range doc.Clients {
			if c.Client == "docker" || strings.Contains(c.Config, "docker.io") {
				t.Errorf("%s is offered a mirror of Docker Hub", c.Client)
			}
		}
	})
}
