package e2e

import (
	"fmt"
	"net/url"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestLoginOfProxyClients has clients use a tidepool with users as their HTTPS_PROXY. The proxy's URL has the login for
// tidepool, and the clients have their own for an upstream with access: caller.
func TestLoginOfProxyClients(t *testing.T) {
	testenv.NeedsLong(t)
	if !inLoginNetwork(t, "dockerd", "docker", "podman", "containerd", "ctr", "curl") {
		return
	}
	s := newLoginServer(t)
	s.plain = true
	corp := closedOrigin()
	s.start("    - {who: 'user:"+ann+"', may: [pull], on: \"private.corp/**\"}\n"+
		"    - {who: \"network:"+elsewhere+"\", may: [pull], on: \"docker.io/ci/*\"}\n  forward_proxy: true\n",
		fmt.Sprintf("  private.corp: {endpoints: [%q], access: caller}\n", origintest.Serve(t, corp).URL))
	for _, client := range []string{"docker", "podman", "ctr", "crane", "curl"} {
		t.Run(client, func(t *testing.T) {
			v := loginSession{t, s, s.byProxy(t, client, nil)}
			v.allowed("what anyone may pull, without a login for the proxy", v.c.pull("docker.io/library/app"))
			v.refused("what a user may pull, without a login for the proxy", v.c.pull("docker.io/team/app"), "put credentials for tidepool in the proxy URL")
			v.c = s.byProxy(t, client, url.UserPassword(ann, annPassword))
			v.allowed("what the user may pull", v.c.pull("docker.io/team/app"))
			v.allowed("what the user may pull, with another login for the upstream", v.c.pull("private.corp/app"))
			v.refused("what the user may not pull", v.c.pull("docker.io/secret/app"), "the user "+ann+" may not pull docker.io/secret/app")
			v.c = s.byProxy(t, client, url.UserPassword(ann, "old password"))
			v.refused("what anyone may pull, with an old password for the proxy", v.c.pull("docker.io/library/app"), "is wrong (user "+ann)
		})
	}
	t.Run("a registry without TLS", func(t *testing.T) { // whose requests come without a tunnel
		v := loginSession{t, s, s.byProxy(t, "curl", url.UserPassword(ann, annPassword))}
		v.c.env = append(v.c.env, "http_proxy="+strings.TrimPrefix(v.c.env[0], "HTTPS_PROXY="))
		v.c.image = func(name string) []string {
			return []string{"http://docker.io/v2/" + strings.TrimSuffix(name, ":1") + "/manifests/1"}
		}
		v.allowed("what the user may pull", v.c.pull("team/app"))
		v.refused("what the user may not pull", v.c.pull("secret/app"), "the user "+ann+" may not pull docker.io/secret/app")
	})
	t.Run("a network", func(t *testing.T) {
		v := loginSession{t, s, s.byProxy(t, "curl", nil)}
		v.allowed("what a network may pull", v.c.pull("docker.io/ci/app"))
		v.c.args = []string{"--proxy-header", "X-Forwarded-For: 10.1.2.3"}
		v.refused("what a network may pull, for a client behind another proxy there", v.c.pull("docker.io/ci/app"), "may not pull docker.io/ci/app")
	})
	checkOrigins(t, s.registry, corp)
}

// byProxy returns a client whose proxy is the server, with a login for that.
func (s *loginServer) byProxy(t *testing.T, name string, user *url.Userinfo) *loginClient {
	proxy := (&url.URL{Scheme: "http", User: user, Host: s.at}).String()
	ca := filepath.Join(s.pool.data, "forward-ca.crt")
	dir := t.TempDir()
	auth := mustWrite(t, filepath.Join(dir, "config.json"), savedLogin("private.corp", "bob", bobPassword))
	env := []string{"HTTPS_PROXY=" + proxy, "https_proxy=" + proxy, "NO_PROXY=", "no_proxy=", "SSL_CERT_FILE=" + ca, "CURL_CA_BUNDLE=" + ca,
		"CONTAINERS_REGISTRIES_CONF=" + mustWrite(t, filepath.Join(dir, "registries.conf"), ""), "REGISTRY_AUTH_FILE=" + auth, "DOCKER_CONFIG=" + dir}
	c := &loginClient{name: name, env: env, image: func(name string) []string { return []string{name} }}
	switch name {
	case "docker":
		d := startDockerdBy(t, mustWrite(t, filepath.Join(dir, "daemon.json"), "{}"), "", env...)
		c.args, c.pulls = []string{"-H", d.host}, []string{"pull", "-q"}
	case "podman":
		p := newPodman(t, "").(podman)
		c.args, c.env = p.args, append(env, p.env[1:]...)
		c.pulls = []string{"pull", "-q", "--signature-policy", mustWrite(t, filepath.Join(p.dir, "policy.json"), anySignature)}
	case "ctr":
		d := startContainerd(t, "127.0.0.1:1").(containerd)
		c.args, c.pulls = []string{"-a", d.socket}, []string{"images", "pull", "--snapshotter", "native", "--user", "bob:" + bobPassword}
	case "crane":
		needsCrane(t)
		c.pulls = []string{"manifest"}
	case "curl":
		c.pulls, c.image = []string{"-sS", "--fail-with-body", "-u", "bob:" + bobPassword}, func(name string) []string {
			at, _ := url.Parse("https://" + name)
			return []string{"https://" + at.Host + "/v2" + at.Path[:len(at.Path)-2] + "/manifests/1"}
		}
	}
	return c
}
