package e2e

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestLoginsOfTwoHosts has clients use a tidepool by two names: one with logins of its own, and one that stands for an
// upstream which gets the clients' logins. No login for tidepool reaches an upstream.
func TestLoginsOfTwoHosts(t *testing.T) {
	testenv.NeedsLong(t)
	if !inLoginNetwork(t, "dockerd", "docker", "podman") {
		return
	}
	s := newLoginServer(t)
	corp := closedOrigin()
	s.start(`    - {who: anyone, may: [pull], on: "private.corp/**"}`+"\n",
		fmt.Sprintf("  private.corp: {endpoints: [%q], access: caller}\nhosts: {%s: private.corp}\n", origintest.Serve(t, corp).URL, privateHost))
	for name, start := range map[string]func(*testing.T) *loginClient{"docker": s.docker, "podman": s.podman} {
		t.Run(name, func(t *testing.T) {
			v := loginSession{t, s, start(t)}
			image := s.private() + "/app"
			v.refused("a login to the upstream with a wrong password", v.c.login(s.private(), "bob", "wrong"), "401 Unauthorized", "invalid username/password")
			v.refused("a login to the upstream with a token for tidepool", v.c.login(s.private(), "any", s.createToken("ci-"+name)), "401 Unauthorized", "invalid username/password")
			v.allowed("a login to tidepool", v.c.login(s.at, ann, annPassword))
			v.refused("what the upstream's user may pull, without his login", v.c.pull(image), "no basic auth credentials", "private.corp requires credentials for this")
			v.allowed("a login to the upstream", v.c.login(s.private(), "bob", bobPassword))
			v.allowed("what the upstream's user may pull", v.c.pull(image))
			v.allowed("what tidepool's user may pull", v.pull("team/app"))
			v.refused("what tidepool's user may not pull", v.pull("secret/app"), "the user "+ann)
		})
	}
	checkOrigins(t, s.registry, corp)
}

const bobPassword = "bob's password"

// closedOrigin is a registry with one image, app:1, for bob.
func closedOrigin() *origintest.Origin {
	o := origintest.New()
	o.PutImage("app", "1", origintest.Spec{Seed: 9, Layers: []origintest.Layer{{Size: 1 << 10}}})
	o.RequireToken(origintest.TokenServer{})
	o.Private()
	o.Account("bob", bobPassword)
	return o
}

// checkOrigins checks that no upstream received a login for tidepool: the open one received none, and the closed one bob's.
func checkOrigins(t *testing.T, open, closed *origintest.Origin) {
	t.Helper()
	for _, r := range open.Requests() {
		if r.Authorized() {
			t.Errorf("docker.io received %s", r.Header["Authorization"])
		}
	}
	for _, r := range closed.Requests() {
		user, _, basic := (&http.Request{Header: r.Header}).BasicAuth()
		if basic && user != "bob" || strings.Count(r.Header.Get("Authorization"), ".") == 2 { // as in tidepool's tokens
			t.Errorf("private.corp received %s", r.Header["Authorization"])
		}
	}
}
