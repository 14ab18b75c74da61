package interop

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/crane"
	"github.com/google/go-containerregistry/pkg/v1/random"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/sim/habits"
)

const giteaHost = "localhost"

// gitea has the projects of habits.DenialBetweenPulls.
type gitea struct {
	certificate
	t      *testing.T
	token  string // of the user puller
	member string // the path of that user's membership in priv
}

func startGitea(t *testing.T) *gitea {
	g := &gitea{t: t, certificate: newCertificate(t)}
	conf := write(t, "app.ini", fmt.Sprintf(`I_AM_BEING_UNSAFE_RUNNING_AS_ROOT = true
[server]
PROTOCOL = https
HTTP_ADDR = 127.0.0.1
HTTP_PORT = 443
ROOT_URL = https://%s/
CERT_FILE = %s
KEY_FILE = %s
DISABLE_SSH = true
[database]
DB_TYPE = sqlite3
SQLITE_JOURNAL_MODE = MEMORY
[security]
INSTALL_LOCK = true
`, giteaHost, g.cert, g.key))
	gitea := func(args ...string) *exec.Cmd {
		return command(t, "gitea", append([]string{"--config", conf, "--work-path", filepath.Dir(conf)}, args...)...)
	}
	run(t, gitea("migrate"))
	for _, user := range []string{"owner", "puller"} {
		run(t, gitea("admin", "user", "create", "--username", user, "--password", password, "--email", user+"@example.com",
			"--must-change-password=false"))
	}
	start(t, gitea("web"), "tcp", "127.0.0.1:443")
	for name, visibility := range map[string]string{"priv": "private", "secret": "private", "open": "public"} {
		g.api("owner", http.MethodPost, "orgs", fmt.Sprintf(`{"username": %q, "visibility": %q}`, name, visibility))
	}
	team := g.api("owner", http.MethodPost, "orgs/priv/teams", `{"name": "pullers", "permission": "read", "units": ["repo.packages"]}`)
	g.member = fmt.Sprintf("teams/%d/members/puller", team.ID)
	g.token = g.api("puller", http.MethodPost, "users/puller/tokens", `{"name": "tidepool", "scopes": ["read:package"]}`).SHA1
	for _, pull := range habits.DenialBetweenPulls {
		image, err := random.Image(1024, 1)
		must(t, err)
		must(t, crane.Push(image, giteaHost+":443/"+pull.Repo+":1", crane.WithTransport(g.transport),
			crane.WithAuth(&authn.Basic{Username: "owner", Password: password})))
	}
	return g
}

type giteaObject struct {
	ID   int
	SHA1 string
}

func (g *gitea) api(user, method, path, body string) (created giteaObject) {
	g.t.Helper()
	res, text := request(g.t, g.transport, method, "https://"+giteaHost+"/api/v1/"+path, user+":"+password, body)
	if res.StatusCode >= http.StatusBadRequest {
		g.t.Fatalf("%s %s: %s %s", method, path, res.Status, text)
	}
	if text != "" {
		must(g.t, json.Unmarshal([]byte(text), &created))
	}
	return created
}

func TestGiteaAsUpstream(t *testing.T) {
	if !inNetwork(t, "gitea", "git") {
		return
	}
	g := startGitea(t)
	shared := strings.NewReplacer("gitea.corp", giteaHost, "/run/secrets/gitea", write(t, "token", g.token)).
		Replace(recipe(t, "registries.md", "gitea.corp"))
	for name, c := range map[string]struct{ config, user string }{
		"shared": {shared, ""},
		"caller": {"upstreams: {" + giteaHost + ": {access: caller, access_for: 1s}}\n", "puller:" + g.token},
	} {
		t.Run(name, func(t *testing.T) {
			g.api("owner", http.MethodPut, g.member, "")
			s := startTidepool(t, c.config+"tags: [{match: '**', fresh: never}]\n", "SSL_CERT_FILE="+g.ca)
			pull := func(repo string) (int, string) {
				res, text := request(t, nil, http.MethodGet, "http://"+listen+"/v2/"+giteaHost+"/"+repo+"/manifests/1", c.user, "")
				return res.StatusCode, text
			}
			for _, want := range habits.DenialBetweenPulls {
				if status, text := pull(want.Repo); status != want.Status {
					t.Fatalf("%s: got %d %s, want %d", want.Repo, status, text, want.Status)
				}
			}
			g.api("owner", http.MethodDelete, g.member, "")
			must(t, s.Await(t.Context(), "a cached image is denied after the account has lost access", func() bool {
				status, _ := pull("priv/app")
				return status == http.StatusForbidden
			}))
			if status, text := pull("open/app"); status != http.StatusOK {
				t.Errorf("the public image: got %d %s, want 200", status, text)
			}
		})
	}
}
