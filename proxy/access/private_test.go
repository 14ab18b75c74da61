package access

import (
	"net/http"
	"net/http/httptest"
	"net/netip"
	"testing"

	"github.com/tidepool-oci/tidepool/proxy/access/accounts"
)

func TestWhoPullsPrivateImagesWithoutRules(t *testing.T) {
	g, err := NewGuard(GuardOptions{Loopback: true, Private: func(registry string) bool { return registry == "r.corp" }})
	if err != nil {
		t.Fatal(err)
	}
	token := func(may, on []string) *Identity {
		l := &login{}
		if err := l.setToken(accounts.Token{Name: "ci", May: may, On: on}); err != nil {
			t.Fatal(err)
		}
		return &Identity{login: l}
	}
	local := netip.MustParseAddr("127.0.0.1")
	for name, c := range map[string]struct {
		id             *Identity
		pulls, isAdmin bool
	}{
		"anonymous":                  {&Identity{login: noLogin, Address: netip.MustParseAddr("172.17.0.1")}, false, false},
		"local":                      {&Identity{login: noLogin, Address: local}, true, true},
		"a local browser":            {&Identity{login: noLogin, Address: local, browser: true}, true, true},
		"a user":                     {&Identity{login: &login{user: "ann"}}, true, true},
		"a certificate":              {&Identity{login: noLogin, Certificates: []string{"node-1"}}, true, false},
		"anyone's job":               {&Identity{login: &login{issuer: "github"}}, false, false},
		"a token":                    {token(nil, nil), true, false},
		"a token for the image":      {token([]string{"pull"}, []string{"r.corp/app"}), true, false},
		"a token for another image":  {token([]string{"pull"}, []string{"r.corp/other"}), false, false},
		"a token for administration": {token([]string{"admin"}, nil), false, true},
	} {
		pulls, isAdmin := g.Decide(c.id, Pull, "r.corp", "app").Allowed, g.Decide(c.id, Admin, "", "").Allowed
		if pulls != c.pulls || isAdmin != c.isAdmin || !g.Decide(c.id, Pull, "docker.io", "app").Allowed {
			t.Errorf("%s: pulls %t, admin %t; want %t, %t, and public images", name, pulls, isAdmin, c.pulls, c.isAdmin)
		}
	}
}

func TestHTTP10OverLoopbackIsAProxy(t *testing.T) {
	trusted := []Network{{netip.MustParsePrefix("127.0.0.2/32")}}
	for _, c := range []struct{ from, forwardedFor, want string }{
		{"127.0.0.1", "", "invalid IP"},
		{"127.0.0.2", "", "invalid IP"},
		{"127.0.0.2", "127.0.0.1", "127.0.0.1"},
		{"127.0.0.2", "10.1.2.3", "10.1.2.3"},
		{"10.1.2.3", "", "10.1.2.3"},
	} {
		r := httptest.NewRequest("GET", "/v2/", nil)
		r.RemoteAddr, r.ProtoMinor = c.from+":4", 0
		if c.forwardedFor != "" {
			r.Header.Set("X-Forwarded-For", c.forwardedFor)
		}
		Forwarded(trusted, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if got := AddressOf(r).String(); got != c.want {
				t.Errorf("%+v: the client is %s", c, got)
			}
		})).ServeHTTP(nil, r)
	}
}
