package access

import (
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestProxyIsNotThisMachine checks who may push without a login to a listener on loopback.
func TestProxyIsNotThisMachine(t *testing.T) {
	g, err := NewGuard(GuardOptions{Loopback: true, Hosts: []string{"quay.mirror.corp"}})
	if err != nil {
		t.Fatal(err)
	}
	trusted := []Network{{netip.MustParsePrefix("127.0.0.2/32")}}
	for _, x := range []struct {
		from, host string
		headers    []string
		isLocal    bool
	}{
		{"127.0.0.1", "localhost:5000", nil, true},
		{"127.0.0.1", "LocalHost.", nil, true},
		{"127.0.0.1", "registry.localhost:5000", nil, true},
		{"127.0.0.1", "127.0.0.5:5000", nil, true},
		{"[::1]", "[::1]:5000", nil, true},
		{"127.0.0.1", g.hostName + ":5000", nil, true},
		{"127.0.0.1", "quay.mirror.corp:5000", nil, true},
		{"127.0.0.2", "registry.corp", []string{"X-Forwarded-For", "127.0.0.1", "X-Forwarded-Proto", "https"}, true},
		{"127.0.0.1", "registry.corp", nil, false},
		{"127.0.0.1", "localhost.corp", nil, false},
		{"127.0.0.1", "10.0.0.7:443", nil, false},
		{"127.0.0.1", "localhost:5000", []string{"X-Forwarded-Proto", "https"}, false},
		{"127.0.0.1", "localhost:5000", []string{"X-Forwarded-Host", "registry.corp"}, false},
		{"127.0.0.1", "localhost:5000", []string{"X-Forwarded-Port", ""}, false},
		{"127.0.0.2", "localhost:5000", []string{"X-Forwarded-Proto", "https"}, false},
	} {
		r := httptest.NewRequest(http.MethodPost, "/v2/a/blobs/uploads/", nil)
		r.RemoteAddr, r.Host = x.from+":1", x.host
		for pair := range slices.Chunk(x.headers, 2) {
			r.Header.Set(pair[0], pair[1])
		}
		Forwarded(trusted, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			id, _ := g.Identify(r, true)
			err := g.Check(Request{Request: r, Action: Push}, id, "apps.corp", "a")
			if (err == nil) != x.isLocal || err != nil && !strings.Contains(err.Error(), "through a proxy") {
				t.Errorf("%+v: %v", x, err)
			}
		})).ServeHTTP(nil, r)
	}
}

// TestEmptiedGroupsLetNobodyIn checks that a rule that denies a group still holds when the file of groups has lost its content.
func TestEmptiedGroupsLetNobodyIn(t *testing.T) {
	groups := filepath.Join(t.TempDir(), "groups")
	for text, allowed := range map[string]bool{"": false, "# none\n": true} {
		if err := os.WriteFile(groups, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		g, err := NewGuard(GuardOptions{Groups: groups,
			Rules: []Permission{{Who: []Who{"group:guests"}, Deny: []Action{Pull}}, {Who: []Who{Anyone}, May: []Action{Pull}}}})
		if err != nil {
			t.Fatal(err)
		}
		id := &Identity{login: &login{user: "bob", unsure: g.files.get().unsure}}
		if g.Decide(id, Pull, "docker.io", "a").Allowed != allowed || (len(g.Troubles()) == 0) != allowed {
			t.Errorf("%q: %v", text, g.Troubles())
		}
	}
}

func TestTokenURLIsThatOfTheClient(t *testing.T) {
	trusted := []Network{{netip.MustParsePrefix("10.0.0.1/32")}}
	for _, x := range []struct{ from, proto, host, want string }{
		{"10.0.0.1", "https", "registry.corp", "https://registry.corp"},
		{"10.0.0.1", "https, http", "registry.corp:8443, edge.corp", "https://registry.corp:8443"},
		{"10.0.0.1", "http, https", "[2001:db8::1]:80", "http://[2001:db8::1]:80"},
		{"10.0.0.1", "https", "", "https://inner:5000"},
		{"10.0.0.1", "https", "inner", "https://inner:5000"},
		{"10.0.0.1", "https", `a",service="b`, "https://inner:5000"},
		{"10.0.0.2", "https, https", "registry.corp", "https://inner:5000"},
	} {
		r := httptest.NewRequest(http.MethodGet, "http://inner:5000/v2/", nil)
		r.RemoteAddr = x.from + ":1"
		r.Header = http.Header{"X-Forwarded-For": {"192.0.2.7"}, "X-Forwarded-Proto": {x.proto}, "X-Forwarded-Host": {x.host}}
		Forwarded(trusted, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if got := publicURL(r); got != x.want {
				t.Errorf("%+v: got %s", x, got)
			}
		})).ServeHTTP(nil, r)
	}
}
