package scenario

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/upstreams"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func TestSecondCredentialHidesAnEmptyPasswordFile(t *testing.T) {
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		first, second := filepath.Join(t.TempDir(), "first"), filepath.Join(t.TempDir(), "second")
		write := func(file, text string) {
			if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		write(first, "secret")
		write(second, "secret")
		o := origintest.New()
		o.PutImage("team/app", "1", origintest.Spec{})
		credentials := "[{username: a, password_file: " + first + "}, {username: b, password_file: " + second + "}]"
		w := inBubble(t, o, plan{file: "upstreams: {docker.io: {cleartext_login: true, credentials: " + credentials + "}}"})
		write(first, "")
		time.Sleep(2 * time.Minute)
		w.get("/v2/docker.io/team/app/manifests/1").is(t, http.StatusOK)
		if got := named(t, w.status(t), "docker.io").Endpoints[0].Describe(); got != upstreams.StateOK {
			t.Errorf("the state is %q, want %q", got, upstreams.StateOK)
		}
	})
}

func TestStatusNamesWhyThereAreNoCredentials(t *testing.T) {
	t.Parallel()
	for name, x := range map[string]struct{ key, working, broken, cause string }{
		"empty file":        {"credentials: [{username: site, password_file: FILE}]", "secret", "", "is empty"},
		"credential helper": {"docker_config: FILE", `{"auths":{}}`, `{"credsStore":"not-installed"}`, "docker-credential-not-installed"},
	} {
		bubble(t, name, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "secret")
			write := func(text string) {
				if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
				time.Sleep(2 * time.Minute)
			}
			write(x.working)
			o := origintest.New()
			o.PutImage("team/app", "1", origintest.Spec{})
			w := inBubble(t, o, plan{file: "upstreams: {docker.io: {cleartext_login: true, " + strings.Replace(x.key, "FILE", file, 1) + "}}"})
			endpoint := func() upstreams.EndpointStatus { return named(t, w.status(t), "docker.io").Endpoints[0] }

			write(x.broken)
			w.get("/v2/docker.io/team/app/manifests/1").is(t, http.StatusBadGateway)
			wantTexts(t, endpoint().Describe(), upstreams.StateLogin, x.cause)
			wantTexts(t, string(w.admin("/healthz?verbose").body), x.cause)

			write(x.working)
			w.get("/v2/docker.io/team/app/manifests/1").is(t, http.StatusOK)
			if got := endpoint().Describe(); got != upstreams.StateOK {
				t.Errorf("after the repair, the state is %q, want %q", got, upstreams.StateOK)
			}
		})
	}
}
