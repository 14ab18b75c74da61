package scenario

import (
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/upstreams"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestFailingUpstreams checks that the status and the health name what makes pulls fail, in the same words, until a few minutes after
// the last failure.
func TestFailingUpstreams(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		spoil func(o *origintest.Origin)
		want  string
	}{
		"the registry": {func(o *origintest.Origin) { o.When().Drop() }, "closed the connection without a response"},
		"the token server is not there": {func(o *origintest.Origin) { o.RequireToken(origintest.TokenServer{Realm: "http://auth.test/token"}) },
			"token error: auth.test: connection error: cannot connect"},
		"the token server is blocked": {func(o *origintest.Origin) {
			o.RequireToken(origintest.TokenServer{})
			o.When(origintest.Token).Status(403).Header("Content-Type", "text/html")
		}, "is there another proxy in between"},
	} {
		bubble(t, name, func(t *testing.T) {
			o := origintest.New()
			o.PutImage(repo, "latest", origintest.Spec{})
			c.spoil(o)
			w := inBubble(t, o)
			describe := func() string {
				e := named(t, w.statusDocument(t), "docker.io").Endpoints[0]
				health := w.admin("/healthz?verbose")
				health.is(t, 200)
				w.admin("/readyz").is(t, 200)
				if e.State == upstreams.StateDown && !strings.Contains(string(health.body), "[~] upstream docker.io: http://hub.test is "+e.Describe()) {
					t.Errorf("the status says %q, and the health:\n%s", e.Describe(), health.body)
				}
				return e.Describe()
			}
			if got := describe(); got != upstreams.StateUnasked {
				t.Errorf("before the first pull: %s", got)
			}
			w.get(manifestPath("latest"))
			for _, wait := range []time.Duration{0, 2 * time.Second, 4 * time.Minute} {
				time.Sleep(wait)
				if got := describe(); !strings.HasPrefix(got, "down: ") || !strings.Contains(got, c.want) {
					t.Errorf("%v later: %s", wait, got)
				}
			}
			time.Sleep(2 * time.Minute)
			if got := describe(); got != upstreams.StateOK {
				t.Errorf("long after: %s", got)
			}
		})
	}
}
