package doctor_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/doctor"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/setup"
	"github.com/tidepool-oci/tidepool/deploy"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// patient is a machine with a server before a registry, both well.
type patient struct {
	t        *testing.T
	registry *origintest.Origin
	dir      string
	config   string // text of the configuration; LISTEN, ADMIN, REGISTRY and DIR are replaced
	replace  map[string]string
	dial     map[string]string // real addresses of host names
	change   func(*doctor.Examination)
	stopped  bool // the server does not run
	waits    bool // until the server has called another member
}

const healthy = `listen: LISTEN
admin: ADMIN
data: DIR/data
disk: 2GiB
well_known: false
default_upstream: corp.test
upstreams:
  corp.test: {endpoints: REGISTRY, credentials: [{username: ann, password_file: DIR/password}], cleartext_login: true}
`

func newPatient(t *testing.T) *patient {
	t.Helper()
	p := &patient{t: t, registry: origintest.New(), dir: t.TempDir(), config: healthy, dial: map[string]string{}}
	p.registry.RequireBasic()
	p.registry.Account("ann", "right", "team/app")
	p.registry.PutImage("team/app", "1", origintest.Spec{Layers: []origintest.Layer{{Size: 1000, Form: origintest.Raw}}})
	p.registry.PutImage("team/other", "1", origintest.Spec{Seed: 1})
	p.write("password", "right")
	if err := os.Mkdir(filepath.Join(p.dir, "root"), 0o755); err != nil {
		t.Fatal(err)
	}
	p.replace = map[string]string{"DIR": p.dir, "REGISTRY": origintest.Serve(t, p.registry).URL}
	for _, name := range []string{"LISTEN", "ADMIN"} {
		address, err := origintest.FreeAddress()
		if err != nil {
			t.Fatal(err)
		}
		p.replace[name] = address
	}
	return p
}

func (p *patient) write(name, text string) string {
	p.t.Helper()
	path := filepath.Join(p.dir, name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		p.t.Fatal(err)
	}
	return path
}

// proxy writes a file of a reverse proxy.
func (p *patient) proxy(name, text string) {
	p.t.Helper()
	name = filepath.Join("root/etc", name)
	if err := os.MkdirAll(filepath.Join(p.dir, filepath.Dir(name)), 0o755); err != nil {
		p.t.Fatal(err)
	}
	p.write(name, strings.ReplaceAll(text, "LISTEN", p.replace["LISTEN"]))
}

func (p *patient) load() config.Config {
	p.t.Helper()
	text := p.config
	for name, value := range p.replace {
		text = strings.ReplaceAll(text, name, value)
	}
	cfg, err := config.Load(config.Inputs{File: "-", Stdin: strings.NewReader(text)})
	if err != nil {
		p.t.Fatal(err)
	}
	return cfg.Config
}

// examine starts the server and looks at the machine.
func (p *patient) examine(image string) []doctor.Finding {
	p.t.Helper()
	cfg := p.load()
	if !p.stopped {
		s, err := server.Start(p.t.Context(), cfg, zap.NewNop(), server.Environment{})
		if err != nil {
			p.t.Fatal(err)
		}
		defer func() { _ = s.Stop(context.WithoutCancel(p.t.Context())) }()
	}
	for begun := time.Now(); p.waits && !called(cfg); time.Sleep(10 * time.Millisecond) {
		if time.Since(begun) > time.Minute {
			p.t.Fatal("the server has not called the other member")
		}
	}
	e := doctor.Examination{Config: cfg, Root: filepath.Join(p.dir, "root"), Image: image, Listed: func(string) bool { return true }, Dial: p.dialer}
	if p.change != nil {
		p.change(&e)
	}
	return e.Run(p.t.Context())
}

// called reports whether the server has called the member that it is to join, and knows the result.
func called(cfg config.Config) bool {
	res, err := http.Get("http://" + string(cfg.Admin) + "/api/v1/status")
	if err != nil {
		return false
	}
	defer res.Body.Close()
	var s health.Status
	err = json.NewDecoder(res.Body).Decode(&s)
	return err == nil && s.Cluster != nil && (len(s.Cluster.Members) > 1 || s.Cluster.Trouble != "")
}

// dialer stands for the name service: it knows only the names in p.dial.
func (p *patient) dialer(ctx context.Context, network, addr string) (net.Conn, error) {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	if real := p.dial[host]; real != "" {
		addr = real
	} else if net.ParseIP(host) == nil {
		return nil, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
	}
	return (&net.Dialer{}).DialContext(ctx, network, addr)
}

// TestFindsTheCause breaks one thing at a time, and checks that it is the first problem that is named.
func TestFindsTheCause(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		breaks      func(*patient)
		image       string
		part, cause string // "": all is well
	}{
		"all is well":               {},
		"all is well with an image": {image: "corp.test/team/app:1"},
		"no token for anybody": {breaks: func(p *patient) {
			realm := origintest.Dead(p.t) + "/token"
			p.config = strings.Replace(p.config, "credentials: [{username: ann, password_file: DIR/password}]", "realm: "+realm, 1)
			p.registry.RequireToken(origintest.TokenServer{Realm: realm})
		}, part: "upstream corp.test", cause: "cannot connect"},
		"a proxy hides its clients": {breaks: func(p *patient) {
			p.proxy("nginx/conf.d/registry.conf", "server { location / {\n  proxy_pass http://LISTEN;\n  # proxy_set_header X-Forwarded-For $remote_addr;\n} }")
		}, part: "proxy nginx", cause: "may do without authentication"},
		"another proxy hides its clients": {breaks: func(p *patient) { p.proxy("haproxy/haproxy.cfg", "backend registry\n  server one LISTEN\n") },
			part: "proxy haproxy", cause: "may do without authentication"},
		"a proxy names its clients": {breaks: func(p *patient) {
			p.proxy("nginx/conf.d/registry.conf", "server { location / {\n  proxy_pass http://LISTEN;\n  proxy_set_header X-Forwarded-For $remote_addr;\n} }")
		}},
		"a proxy before a server with rules": {breaks: func(p *patient) {
			p.proxy("haproxy/haproxy.cfg", "backend registry\n  server one LISTEN\n")
			p.config += "access: {rules: [{who: anyone, may: pull}, {who: anyone, may: admin}]}\n"
		}},
		"wrong password": {breaks: func(p *patient) { p.write("password", "wrong") },
			part: "upstream corp.test", cause: "rejects the credentials of"},
		"registry down": {breaks: func(p *patient) { p.replace["REGISTRY"] = origintest.Dead(p.t) },
			part: "upstream corp.test", cause: "refuses connections"},
		"unknown name": {breaks: func(p *patient) { p.replace["REGISTRY"] = "http://no.such.test" },
			part: "upstream corp.test", cause: "no.such.test cannot be resolved"},
		"no TLS there": {breaks: func(p *patient) {
			p.replace["REGISTRY"] = strings.Replace(p.replace["REGISTRY"], "http:", "https:", 1)
		}, part: "upstream corp.test", cause: "does not speak TLS"},
		"unknown authority": {breaks: func(p *patient) {
			p.tlsRegistry("127.0.0.1", false)
			p.config = strings.Replace(p.config, ", ca_file: "+filepath.Join(p.dir, "ca.crt"), "", 1)
		}, part: "upstream corp.test", cause: "a CA that this host does not trust"},
		"expired certificate there": {breaks: func(p *patient) { p.tlsRegistry("127.0.0.1", true) },
			part: "upstream corp.test", cause: "expired at"},
		"certificate for another name": {breaks: func(p *patient) { p.tlsRegistry("other.test", false) },
			part: "upstream corp.test", cause: "is for other host names"},
		"a web page in its place": {breaks: func(p *patient) {
			p.replace["REGISTRY"] = p.page(http.StatusForbidden, time.Now(), "<html>Please log in to the guest network")
		}, part: "upstream corp.test", cause: "is not a registry"},
		"clock an hour ahead": {breaks: func(p *patient) {
			p.replace["REGISTRY"] = p.page(http.StatusOK, time.Now().Add(-time.Hour), "{}")
		}, part: "clock", cause: "1h0m"},
		"clock behind a certificate": {breaks: func(p *patient) {
			p.stopped = true
			cert, key := certificate(p.t, "127.0.0.1", false)
			p.config += "access: {tls_cert: " + p.write("tls.crt", cert) + ", tls_key: " + p.write("tls.key", key) + "}\n"
			p.change = func(e *doctor.Examination) { e.Now = func() time.Time { return time.Unix(1e9, 0) } }
		}, part: "certificate", cause: "this host's clock shows 2001"},
		"registry fails": {breaks: func(p *patient) { p.replace["REGISTRY"] = p.page(http.StatusInternalServerError, time.Now(), "") },
			part: "upstream corp.test", cause: "responds with 500"},
		"key of another certificate": {breaks: func(p *patient) {
			p.stopped = true
			cert, _ := certificate(p.t, "127.0.0.1", false)
			_, key := certificate(p.t, "127.0.0.1", false)
			p.config += "access: {tls_cert: " + p.write("tls.crt", cert) + ", tls_key: " + p.write("tls.key", key) + "}\n"
		}, part: "certificate", cause: "private key does not match"},
		"users with old hashes": {breaks: func(p *patient) {
			p.stopped = true
			p.config += "access: {htpasswd: " + p.write("users", "ann:$apr1$x$y") + "}\n"
		}, part: "users and tokens", cause: "is not hashed by bcrypt"},
		"missing file of tokens": {breaks: func(p *patient) {
			p.stopped = true
			p.config += "access: {tokens: " + filepath.Join(p.dir, "none") + "}\n"
		}, part: "users and tokens", cause: "no such file"},
		"server not running": {breaks: func(p *patient) { p.stopped = true }, part: "server", cause: "no tidepool is responding at"},
		"another program on the port": {breaks: func(p *patient) {
			p.stopped = true
			p.replace["LISTEN"] = strings.TrimPrefix(p.page(http.StatusOK, time.Now(), "hello"), "http://")
		}, part: "server", cause: "another process is responding"},
		"data is a file": {breaks: func(p *patient) {
			p.stopped = true
			p.write("data", "")
		}, part: "disk", cause: "is not a directory"},
		"expired certificate here": {breaks: func(p *patient) {
			cert, key := certificate(p.t, "127.0.0.1", true)
			p.config += "access: {tls_cert: " + p.write("tls.crt", cert) + ", tls_key: " + p.write("tls.key", key) + "}\n"
		}, part: "certificate", cause: "expired at"},
		"a certificate without names": {breaks: func(p *patient) {
			cert, key := certificate(p.t, "", false)
			p.config += "access: {tls_cert: " + p.write("tls.crt", cert) + ", tls_key: " + p.write("tls.key", key) + "}\n"
		}, part: "certificate", cause: "no subject alternative name, so clients reject it"},
		"TLS by flags": {breaks: func(p *patient) {
			p.serveTLS()
			p.change = func(e *doctor.Examination) { e.Config.Access.TLSCert, e.Config.Access.TLSKey = "", "" }
		}, part: "server", cause: "it responds at https://"},
		"client without TLS": {breaks: func(p *patient) {
			p.serveTLS()
			p.install("podman", p.replace["LISTEN"])
		}, part: "client crio", cause: "where no tidepool is responding"},
		"client leads elsewhere": {breaks: func(p *patient) {
			p.install("containerd", strings.TrimPrefix(strings.Replace(origintest.Dead(p.t), "localhost", "127.0.0.1", 1), "http://"))
		}, part: "client containerd", cause: "where no tidepool is responding"},
		"client leads here": {breaks: func(p *patient) { p.install("podman", p.replace["LISTEN"]) }},
		"client does not read its file": {breaks: func(p *patient) { p.install("containerd", p.replace["LISTEN"]) },
			part: "client containerd", cause: "containerd does not read this"},
		"docker's file by hand wrong port": {breaks: func(p *patient) { p.proxy("docker/daemon.json", `{"registry-mirrors": ["http://127.0.0.1:1"]}`) },
			part: "client docker", cause: "points to http://127.0.0.1:1 for images of docker.io, but no registry is responding there"},
		"docker's file by hand without http": {breaks: func(p *patient) { p.proxy("docker/daemon.json", `{"registry-mirrors": ["LISTEN"]}`) },
			part: "client docker", cause: "docker does not start with the mirror"},
		"docker's file by hand": {breaks: func(p *patient) { p.proxy("docker/daemon.json", `{"registry-mirrors": ["http://LISTEN"]}`) }},
		"containerd's file by hand wrong port": {breaks: func(p *patient) { p.proxy("containerd/certs.d/ghcr.io/hosts.toml", "[host.'http://127.0.0.1:1']\n") },
			part: "client containerd", cause: "points to http://127.0.0.1:1 for images of ghcr.io, but no registry is responding there"},
		"containerd's file by hand without http": {breaks: func(p *patient) {
			p.proxy("containerd/certs.d/_default/hosts.toml", "server = 'LISTEN'\n[host]\n")
		}, part: "client containerd", cause: "but the tidepool there is at http://127.0.0.1:"},
		"containerd's file with a wrong word": {breaks: func(p *patient) {
			p.proxy("containerd/certs.d/ghcr.io/hosts.toml", "[host.'http://LISTEN']\ncapabilities = ['pull', 'find']\n")
		}, part: "client containerd", cause: `does not know the capability "find"`},
		"podman's file by hand wrong port": {breaks: func(p *patient) {
			p.proxy("containers/registries.conf", "[[registry]]\nlocation = 'docker.io'\n[[registry.mirror]]\nlocation = '127.0.0.1:1/docker.io'\ninsecure = true\n")
		}, part: "client crio", cause: "points to http://127.0.0.1:1"},
		"podman's file by hand TLS expected": {breaks: func(p *patient) {
			p.proxy("containers/registries.conf.d/a.conf", "[[registry]]\nprefix = 'docker.io'\nlocation = 'LISTEN/docker.io'\n")
		}, part: "client crio", cause: "but the tidepool there is at http://127.0.0.1:"},
		"podman's file by hand with a scheme": {breaks: func(p *patient) {
			p.proxy("containers/registries.conf.d/a.conf", "[[registry]]\nprefix = 'docker.io'\nlocation = 'http://LISTEN/docker.io'\n")
		}, part: "client crio", cause: "remove the scheme"},
		"only podman is here": {breaks: func(p *patient) {
			p.proxy("../usr/bin/podman", "")
			p.proxy("containers/registries.conf.d/a.conf", "[[registry]]\nprefix = 'docker.io'\nlocation = '127.0.0.1:1/docker.io'\n")
		}, part: "client podman", cause: "points to https://127.0.0.1:1"},
		"k3s's file by hand wrong port": {breaks: func(p *patient) {
			p.proxy("rancher/k3s/registries.yaml", "mirrors: {docker.io: {endpoint: ['http://127.0.0.1:1']}}\n")
		}, part: "client k3s", cause: "points to http://127.0.0.1:1"},
		"BuildKit's file by hand wrong port": {breaks: func(p *patient) {
			p.proxy("buildkit/buildkitd.toml", "[registry.'docker.io']\nmirrors = ['127.0.0.1:1']\n")
		}, part: "client buildkit", cause: "points to http://127.0.0.1:1"},
		"the listener for operators": {breaks: func(p *patient) {
			p.proxy("docker/daemon.json", `{"registry-mirrors": ["http://`+p.replace["ADMIN"]+`"]}`)
		}, part: "client docker", cause: "but no registry is responding there"},
		"another mirror": {breaks: func(p *patient) {
			p.proxy("docker/daemon.json", `{"registry-mirrors": ["`+p.replace["REGISTRY"]+`"]}`)
		}},
		"a hosted registry's host is asked": {breaks: func(p *patient) {
			p.config = strings.Replace(p.config, "upstreams:", "upstreams:\n  apps.corp: {type: hosted}", 1)
			p.proxy("containerd/certs.d/apps.corp/hosts.toml", "[host.'http://LISTEN/v2/apps.corp']\n")
		}, part: "client containerd", cause: "it also contacts the host apps.corp"},
		"nobody at an address to join":      {breaks: func(p *patient) { p.member("127.0.0.1:1", "") }, part: "cluster", cause: "no other member responds: 127.0.0.1:1 refuses connections"},
		"a name to join without an address": {breaks: func(p *patient) { p.member("members.test", "") }, part: "cluster", cause: "no other member responds: the name members.test cannot be resolved"},
		"a member with another label": {breaks: func(p *patient) { p.member(p.otherMember("label: west"), "label: east") },
			part: "cluster", cause: "belongs to a cluster with another label"},
		"a member":      {breaks: func(p *patient) { p.member(p.otherMember(""), "") }},
		"no such image": {image: "corp.test/team/app:2", part: "pull corp.test/team/app:2", cause: "its manifest is not served (404)"},
		"image refused by the registry": {image: "corp.test/team/other:1",
			breaks: func(p *patient) { p.registry.Private("team/other") }, part: "pull corp.test/team/other:1", cause: "its manifest is not served"},
		"image refused by a rule": {image: "corp.test/team/app:1",
			breaks: func(p *patient) {
				p.config += "access: {rules: [{who: anyone, may: pull, on: corp.test/open/*}, {who: anyone, may: admin}]}\n"
			},
			part: "pull corp.test/team/app:1", cause: "no rule allows it"},
		"layer missing at the registry": {image: "corp.test/team/app:1",
			breaks: func(p *patient) { p.registry.When(origintest.Blob).Status(http.StatusNotFound) },
			part:   "pull corp.test/team/app:1", cause: "the layer sha256:"},
		"limit reached": {image: "corp.test/team/app:1", breaks: func(p *patient) {
			p.config += "hold: 0s\n"
			p.registry.When(origintest.Manifest).Status(http.StatusTooManyRequests).Header("Retry-After", "3600")
		}, part: "pull corp.test/team/app:1", cause: "(429)"},
		"registry hangs": {breaks: func(p *patient) {
			p.registry.When().Hang()
			p.change = doctor.GiveUpOnEndpoints
		}, part: "upstream corp.test", cause: "does not respond within"},
		"port blocked": {breaks: func(p *patient) {
			p.replace["REGISTRY"] = origintest.Silent(p.t)
			p.change = doctor.GiveUpOnEndpoints
		}, part: "upstream corp.test", cause: "does not respond within"},
		"login page of a network": {breaks: func(p *patient) {
			p.replace["REGISTRY"] = p.page(http.StatusFound, time.Now(), "")
		}, part: "upstream corp.test", cause: "responds with 302"},
		"token server that is not configured": {breaks: func(p *patient) {
			p.registry.RequireToken(origintest.TokenServer{Realm: origintest.Dead(p.t) + "/token"})
		}, part: "upstream corp.test", cause: "to allow it, set realm"},
		"credential helper missing": {breaks: func(p *patient) {
			p.config = strings.Replace(p.config, "credentials: [{username: ann, password_file: DIR/password}]", "docker_config: "+p.write("config.json", `{"credsStore": "none"}`), 1)
		}, part: "upstream corp.test", cause: "docker-credential-none"},
		"token server down": {breaks: func(p *patient) {
			at := origintest.Dead(p.t)
			p.registry.RequireToken(origintest.TokenServer{Realm: at + "/token"})
			p.config = strings.Replace(p.config, "cleartext_login: true", "cleartext_login: true, realm: '"+at+"'", 1)
		},
			part: "upstream corp.test", cause: "connection refused"},
		"damaged file of a client": {breaks: func(p *patient) {
			p.install("docker", p.replace["LISTEN"])
			p.write("root/etc/docker/daemon.json", `{"registry-mirrors": [`)
		}, part: "client docker", cause: "daemon.json"},
		"disk full": {breaks: func(p *patient) {
			p.stopped = true
			p.config = strings.Replace(p.config, "disk: 2GiB", "disk: 80%", 1)
			p.fullDisk()
		}, part: "disk", cause: "are free on the file system"},
		"offline": {image: "corp.test/team/app:1", breaks: func(p *patient) { p.config += "offline: true\n" },
			part: "pull corp.test/team/app:1", cause: "tidepool is offline"},
	} {
		t.Run(name, func(t *testing.T) {
			if c.part == "cluster" || name == "a member" {
				testenv.Slow(t) // these wait for timeouts
			}
			t.Parallel()
			p := newPatient(t)
			if c.breaks != nil {
				c.breaks(p)
			}
			var first doctor.Finding
			found := p.examine(c.image)
			for _, f := range found {
				if f.Problem != "" && !f.Mild {
					first = f
					break
				}
			}
			if first.Part != c.part || !strings.Contains(first.Problem, c.cause) || first.Problem != "" && first.Remedy == "" {
				t.Errorf("the first problem is %+v, want %s: %s\nall: %+v", first, c.part, c.cause, found)
			}
		})
	}
}

// A registry that limits requests is a registry, and is sent no login to try.
func TestRegistryLimitsRequests(t *testing.T) {
	t.Parallel()
	p := newPatient(t)
	p.registry.When().Status(http.StatusTooManyRequests)
	for _, f := range p.examine("") {
		if f.Part == "upstream corp.test" && (!f.Mild || !strings.Contains(f.Problem, "is rate limiting")) {
			t.Errorf("%+v", f)
		}
	}
	if n := p.registry.Count(); n != 1 {
		t.Errorf("it was asked %d times", n)
	}
}

// TestOfflineSite has nothing to say about registries that are not asked, as the configuration wants.
func TestOfflineSite(t *testing.T) {
	t.Parallel()
	p := newPatient(t)
	p.config += "offline: true\n"
	for _, f := range p.examine("") {
		if f.Problem != "" {
			t.Errorf("%+v", f)
		}
	}
}

// member makes the server a member that joins an address.
func (p *patient) member(join, more string) {
	address, err := origintest.FreeAddress()
	if err != nil {
		p.t.Fatal(err)
	}
	p.config += fmt.Sprintf("cluster: {bind: %q, join: %q, secret_file: %s, name: here, %s}\n", address, join, p.write("secret", strings.Repeat("s", 32)), more)
}

// otherMember starts another member of a cluster, and returns its address.
func (p *patient) otherMember(more string) string {
	address, err := origintest.FreeAddress()
	if err != nil {
		p.t.Fatal(err)
	}
	text := fmt.Sprintf("listen: 127.0.0.1:0\nadmin: off\ndata: %s\ndisk: 2GiB\ncluster: {bind: %q, secret_file: %s, name: there, %s}\n",
		filepath.Join(p.dir, "there"), address, p.write("secret", strings.Repeat("s", 32)), more)
	cfg, err := config.Load(config.Inputs{File: "-", Stdin: strings.NewReader(text)})
	if err != nil {
		p.t.Fatal(err)
	}
	s, err := server.Start(p.t.Context(), cfg.Config, zap.NewNop(), server.Environment{})
	if err != nil {
		p.t.Fatal(err)
	}
	p.t.Cleanup(func() { _ = s.Stop(context.WithoutCancel(p.t.Context())) })
	p.waits = true
	return address
}

// fullDisk makes the data directory a small file system without room.
func (p *patient) fullDisk() {
	p.t.Helper()
	data := filepath.Join(p.dir, "data")
	err := os.Mkdir(data, 0o700)
	if err == nil {
		if out, err := exec.Command("mount", "-t", "tmpfs", "-o", "size=1m", "tmpfs", data).CombinedOutput(); err != nil {
			testenv.Lacks(p.t, "cannot mount a file system: %v: %s", err, out)
		}
		p.t.Cleanup(func() { _ = exec.Command("umount", data).Run() })
		err = os.WriteFile(filepath.Join(data, "all"), make([]byte, 1<<20), 0o600)
	}
	if err != nil {
		p.t.Fatal(err)
	}
}

// install configures a client as tidepool setup does, which names a server without TLS by host and port.
func (p *patient) install(client, address string) {
	p.t.Helper()
	if _, err := setup.Write(filepath.Join(p.dir, "root"), client, deploy.Server{Address: address, Registries: []string{"corp.test"}}); err != nil {
		p.t.Fatal(err)
	}
}

// page returns the address of a web server that is no registry, with a clock of its own.
func (p *patient) page(status int, clock time.Time, text string) string {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Date", clock.UTC().Format(http.TimeFormat))
		w.WriteHeader(status)
		_, _ = w.Write([]byte(text))
	}))
	p.t.Cleanup(s.Close)
	return s.URL
}

// serveTLS gives the server a certificate.
func (p *patient) serveTLS() {
	cert, key := certificate(p.t, "127.0.0.1", false)
	p.config += "access: {tls_cert: " + p.write("tls.crt", cert) + ", tls_key: " + p.write("tls.key", key) + "}\n"
}

// tlsRegistry puts TLS before the registry, with a certificate that is its own authority.
func (p *patient) tlsRegistry(name string, expired bool) {
	cert, key := certificate(p.t, name, expired)
	pair, err := tls.X509KeyPair([]byte(cert), []byte(key))
	if err != nil {
		p.t.Fatal(err)
	}
	s := httptest.NewUnstartedServer(http.NotFoundHandler())
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	s.TLS = &tls.Config{Certificates: []tls.Certificate{pair}}
	s.StartTLS()
	p.t.Cleanup(s.Close)
	p.replace["REGISTRY"] = s.URL
	p.config = strings.Replace(p.config, "cleartext_login: true", "ca_file: "+p.write("ca.crt", cert), 1)
}

// certificate returns one for a host name or an address, with its key.
func certificate(t *testing.T, name string, expired bool) (cert, key string) {
	t.Helper()
	until := time.Now().Add(720 * time.Hour)
	if expired {
		until = time.Now().Add(-time.Hour)
	}
	return certificateValid(t, name, time.Now().Add(-48*time.Hour), until)
}

func certificateValid(t *testing.T, name string, from, until time.Time) (cert, key string) {
	t.Helper()
	k, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), NotBefore: from, NotAfter: until,
		IsCA: true, BasicConstraintsValid: true, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	if ip := net.ParseIP(name); ip != nil {
		template.IPAddresses = []net.IP{ip}
	} else if name != "" {
		template.DNSNames = []string{name}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, k.Public(), k)
	if err != nil {
		t.Fatal(err)
	}
	secret, err := x509.MarshalPKCS8PrivateKey(k)
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})), string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret}))
}

func TestShortLivedCertificateIsDueInItsLastQuarter(t *testing.T) {
	t.Parallel()
	for left, isDue := range map[time.Duration]bool{7 * time.Hour: false, 5 * time.Hour: true} {
		p := newPatient(t)
		p.stopped = true
		until := time.Now().Add(left)
		cert, key := certificateValid(t, "127.0.0.1", until.Add(-24*time.Hour), until)
		p.config += "access: {tls_cert: " + p.write("tls.crt", cert) + ", tls_key: " + p.write("tls.key", key) + "}\n"
		found := p.examine("")
		warns := slices.ContainsFunc(found, func(f doctor.Finding) bool { return strings.Contains(f.Problem, "certificate expires at") })
		if warns != isDue {
			t.Errorf("%v of 24 hours left: want a warning: %t, got %+v", left, isDue, found)
		}
	}
}
