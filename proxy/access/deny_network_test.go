package access_test

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/tidepool-oci/tidepool/proxy/access"
)

// A header that the client writes itself may cost it the permissions of its network, but never lifts a denial.
func TestHeadersDoNotEvadeNetworkDenials(t *testing.T) {
	pull := []access.Action{access.Pull}
	guard, err := access.NewGuard(access.GuardOptions{Hosts: []string{"tidepool.corp"}, Rules: []access.Permission{
		{Who: []access.Who{"network:10.6.0.0/16", "network:127.0.0.1"}, Deny: pull},
		{Who: []access.Who{"network:10.1.0.0/16"}, May: pull},
		{Who: []access.Who{access.Anyone}, May: pull, On: []string{"docker.io/public/*"}},
	}})
	if err != nil {
		t.Fatal(err)
	}
	var trusted access.Network
	if err := trusted.UnmarshalText([]byte("10.9.0.1")); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		from, header, value, repo string
		allowed                   bool
	}{
		{"10.2.0.1", "X-Forwarded-For", "10.6.0.1", "public/app", true}, // first, so that a cached decision would show below
		{"10.6.0.1", "Accept", "*/*", "public/app", false},
		{"10.6.0.1", "X-Forwarded-For", "10.1.0.1", "public/app", false},
		{"10.6.0.1", "Forwarded", "for=10.1.0.1", "public/app", false},
		{"10.6.0.1", "X-Forwarded-Proto", "https", "public/app", false},
		{"10.6.0.1", "CF-Connecting-IP", "10.1.0.1", "public/app", false},
		{"[::ffff:10.6.0.1]", "X-Real-IP", "10.1.0.1", "public/app", false},
		{"127.0.0.1", "Via", "1.1 other", "public/app", false},
		{"127.0.0.1", "Accept", "*/*", "public/app", false}, // with a foreign Host
		{"10.9.0.1", "X-Forwarded-For", "10.1.0.1, 10.6.0.1", "public/app", false},
		{"10.9.0.1", "X-Forwarded-For", "10.1.0.1", "team/app", true},
		{"10.1.0.1", "Accept", "*/*", "team/app", true},
		{"10.1.0.1", "X-Forwarded-For", "192.0.2.1", "team/app", false}, // an untrusted proxy does not lend its network's permissions
	} {
		r := httptest.NewRequest(http.MethodGet, "/v2/", nil)
		r.RemoteAddr = c.from + ":40000"
		r.Header.Set(c.header, c.value)
		access.Forwarded([]access.Network{trusted}, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			id, err := guard.Identify(r, false)
			if got := guard.Decide(id, access.Pull, "docker.io", c.repo); err != nil || got.Allowed != c.allowed {
				t.Errorf("%s from %s with %s: %s: %+v, %v; want allowed = %v", c.repo, c.from, c.header, c.value, got, err, c.allowed)
			}
		})).ServeHTTP(httptest.NewRecorder(), r)
	}
}
