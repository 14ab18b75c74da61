package scenario

import (
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/upstreams"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func TestReloadKeepsTheStateOfUnchangedUpstreams(t *testing.T) {
	t.Parallel()
	for state, status := range map[string]int{upstreams.StateDown: http.StatusServiceUnavailable, upstreams.StateLogin: http.StatusUnauthorized} {
		bubble(t, state, func(t *testing.T) {
			o, password := origintest.New(), filepath.Join(t.TempDir(), "password")
			img := o.PutImage(repo, "1", origintest.Spec{})
			if err := os.WriteFile(password, []byte("secret"), 0o600); err != nil {
				t.Fatal(err)
			}
			file := func(more string) string {
				return "access: {pull_private: anyone}\nupstreams: {docker.io: {cleartext_login: true, " +
					"credentials: [{username: ci, password_file: " + password + "}]" + more + "}}"
			}
			w := inBubble(t, o, plan{file: file("")})
			isAfterReload := func(when, want string) {
				t.Helper()
				if _, err := w.Reload(w.configuration()); err != nil {
					t.Fatal(err)
				}
				if got := named(t, docOf[health.Status](t, w, "/api/v1/status"), "docker.io").Endpoints[0]; got.State != want {
					t.Errorf("%s: it is %q, want %q", when, got.Describe(), want)
				}
			}
			isAfterReload("before the first request", upstreams.StateUnasked)
			failure := o.When().Status(status)
			if status == http.StatusUnauthorized {
				failure.Header("Www-Authenticate", `Basic realm="test"`)
			}
			for range 4 {
				w.get(manifestPath("1"))
			}
			isAfterReload("after failures", state)
			failure.End()
			isAfterReload("after a repair that no request has noticed", state)
			w.plan.file = file(", fetches: 9")
			isAfterReload("with other settings", upstreams.StateUntested)
			isAfterReload("once more", upstreams.StateUntested)
			w.pulls("1", img)
			isAfterReload("after a pull", upstreams.StateOK)
		})
	}
}

func TestPullAfterAReloadDoesNotWaitForTheCircuit(t *testing.T) {
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		img := o.PutImage(repo, "1", origintest.Spec{})
		w := inBubble(t, o)
		outage := o.When().Status(http.StatusServiceUnavailable)
		for _, tag := range []string{"a", "b", "c", "d"} {
			w.get(manifestPath(tag))
		}
		outage.End()
		if _, err := w.Reload(w.configuration()); err != nil {
			t.Fatal(err)
		}
		w.pulls("1", img)
	})
}
