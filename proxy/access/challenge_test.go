package access

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestContainerdGetsNoRealmThatItWouldReject(t *testing.T) {
	g := guard(t, func(o *GuardOptions) { o.URL = "https://registry.corp" })
	const manifest, containerd, bearer = "/v2/app/manifests/1", "containerd/v2.4.4", `Bearer realm="https://registry.corp/`
	for _, c := range []struct{ url, agent, forwardedFor, want string }{
		{"http://127.0.0.1:5000" + manifest, containerd, "", "Basic"},
		{"http://localhost:5000" + manifest + "?ns=docker.io", "acme-node/1", "", "Basic"},
		{"http://100.64.0.1:5000" + manifest, containerd, "", "Basic"},
		{"http://10.0.0.1:5000" + manifest, containerd, "", bearer},
		{"https://registry.corp" + manifest, containerd, "", bearer},
		{"http://127.0.0.1:5000" + manifest, containerd, "10.0.0.2", bearer},
		{"http://127.0.0.1:5000" + manifest, "docker/29.10.0", "", bearer},
		{"http://127.0.0.1:5000/v2/", containerd, "", bearer}, // an anonymous client that pings needs a token
	} {
		r := httptest.NewRequest(http.MethodGet, c.url, nil)
		r.Header.Set("User-Agent", c.agent)
		if c.forwardedFor != "" {
			r.Header.Set("X-Forwarded-For", c.forwardedFor)
		}
		if got := g.challenge(r, ""); !strings.HasPrefix(got, c.want) {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}
