package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const (
	elsewhere   = "10.99.0.1" // docker verifies no certificate of 127.0.0.1
	privateHost = "10.99.0.2" // can stand for an upstream, by hosts
	// Names and passwords may have any character but a colon in the name, and clients encode them in several ways.
	ann         = "ann+b@corp$x"
	annPassword = "low: tide $1+2%20&3"
)

// loginServer is a tidepool over TLS to which users and programs log in, in a network of the test's own. Its users, its
// tokens, its certificate and the files of its clients are made by tidepool's commands.
type loginServer struct {
	t        *testing.T
	bin      string
	dir      string // of the files of users and tokens
	root     string // has the files of clients, as `tidepool setup` writes them
	at       string // host and port that clients reach
	pool     *tidepool
	registry *origintest.Origin // docker.io, with one image in each of some repositories

	plain   bool // without TLS
	proxied bool // behind a proxy that has the certificate
	closed  bool // docker.io/library is for users too
}

// inLoginNetwork reports whether t runs in a network of its own, as testenv.InNetwork does, where tidepool can have the
// address elsewhere.
func inLoginNetwork(t *testing.T, programs ...string) bool {
	t.Helper()
	needs(t, programs...)
	needsRoot(t)
	_, err := program() // builds it once, outside of the network
	must(t, err)
	if !testenv.InNetwork(t, programs...) {
		return false
	}
	for _, address := range []string{elsewhere, privateHost} {
		run(t, nil, "ip", "address", "add", address+"/32", "dev", "lo")
	}
	return true
}

// newLoginServer prepares a server. Everybody may pull from docker.io/library, ann from team, and tokens ci-* from ci.
func newLoginServer(t *testing.T) *loginServer {
	t.Helper()
	s := &loginServer{t: t, dir: t.TempDir(), root: t.TempDir(), registry: origintest.New()}
	var err error
	s.bin, err = program()
	must(t, err)
	s.at = strings.Replace(address(t), "127.0.0.1", elsewhere, 1)
	for i, repo := range []string{"library/app", "team/app", "ci/app", "secret/app"} {
		s.registry.PutImage(repo, "1", origintest.Spec{Seed: uint64(i), Layers: []origintest.Layer{{Size: 1 << 10}}})
	}
	s.setPassword(ann, annPassword)
	s.createToken("first")
	return s
}

// start starts the server and configures the clients docker, containerd and podman. access and besides are more of its
// configuration, in YAML.
func (s *loginServer) start(access, besides string) {
	s.t.Helper()
	out := s.run("cert", "--dir", filepath.Join(s.dir, "tls"), "--listen", s.at, elsewhere, privateHost)
	conf := fmt.Sprintf("upstreams:\n  docker.io: {endpoints: [%q]}\n%saccess:\n  htpasswd: %s\n  tokens: %s\n  rules:\n"+
		"    - {who: anyone, may: [pull], on: \"docker.io/library/*\"}\n"+
		"    - {who: 'user:%s', may: [pull], on: \"docker.io/team/*\"}\n"+
		"    - {who: \"token:ci-*\", may: [pull], on: \"docker.io/ci/*\"}\n%s",
		origintest.Serve(s.t, s.registry).URL, besides, s.users(), s.tokens(), ann, access)
	if s.closed {
		conf = strings.Replace(conf, "who: anyone", "who: 'user:*'", 1)
	}
	args := []string{"--listen", strings.Replace(s.at, elsewhere, "0.0.0.0", 1), "--config", mustWrite(s.t, filepath.Join(s.dir, "config.yaml"), conf)}
	switch {
	case s.proxied:
		s.pool = serve(s.t, args[2:]...) // at another address
		s.startProxy()
	case s.plain:
		s.pool = serve(s.t, args...)
	default:
		s.pool = serve(s.t, append(printed(s.t, out, "tidepool serve "), args...)...)
	}
	for _, client := range []string{"docker", "containerd", "podman"} {
		setUp(s.t, s.root, client, printed(s.t, out, "tidepool setup "+client+" ")...)
	}
	mustWrite(s.t, filepath.Join(s.root, "etc/docker/certs.d", s.private(), "ca.crt"), read(s.t, s.ca()))
}

// startProxy starts nginx, which ends TLS and passes requests on without a word about that or about the host.
func (s *loginServer) startProxy() {
	s.t.Helper()
	dir := s.t.TempDir()
	tls := filepath.Join(s.dir, "tls", elsewhere)
	mustWrite(s.t, filepath.Join(dir, "nginx.conf"), fmt.Sprintf("events {}\nhttp {\n  access_log off;\n  server {\n    listen %s ssl;\n    ssl_certificate %s;\n"+
		"    ssl_certificate_key %s;\n    location /v2/ { proxy_pass http://%s; }\n  }\n}\n", s.at, filepath.Join(tls, "tls.crt"), filepath.Join(tls, "tls.key"), s.pool.addr))
	p := start(s.t, nil, "nginx", "-p", dir, "-c", filepath.Join(dir, "nginx.conf"), "-e", "stderr",
		"-g", "daemon off; user root; pid "+filepath.Join(dir, "pid")+"; error_log stderr;")
	p.await(s.t, "nginx answers", func() bool { return reachable(s.at) })
}

// private is where the server is reached by the other host.
func (s *loginServer) private() string { return strings.Replace(s.at, elsewhere, privateHost, 1) }

func (s *loginServer) users() string  { return filepath.Join(s.dir, "users") }
func (s *loginServer) tokens() string { return filepath.Join(s.dir, "tokens") }
func (s *loginServer) ca() string     { return filepath.Join(s.dir, "tls", "ca.crt") }

// run runs a command of tidepool, without a configuration of this machine.
func (s *loginServer) run(args ...string) string {
	s.t.Helper()
	return run(s.t, []string{"HOME=" + s.dir, "XDG_CONFIG_HOME=" + s.dir}, s.bin, args...)
}

func (s *loginServer) setPassword(user, password string) {
	s.t.Helper()
	must(s.t, feed(password+"\n", nil, s.bin, "passwd", "--htpasswd", s.users(), user))
}

// createToken returns the secret of a new token.
func (s *loginServer) createToken(name string, args ...string) string {
	s.t.Helper()
	return strings.TrimSpace(s.run(append([]string{"token", "create", "--tokens", s.tokens(), "--name", name}, args...)...))
}

// feed runs a program with text on its standard input. The error has all that it printed.
func feed(text string, env []string, name string, args ...string) error {
	cmd := exec.Command(name, args...)
	cmd.Env = append(os.Environ(), env...)
	cmd.Stdin = strings.NewReader(text)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return nil
}

// loginClient is a client program with its own file of logins. It trusts the server's authority.
type loginClient struct {
	name string
	auth string   // the file
	args []string // before each command
	env  []string

	auths    []string // what comes before login and logout
	pulls    []string // the command that pulls
	image    func(name string) []string
	registry string // what comes before the names of docker.io's repositories
}

// do runs the program.
func (c *loginClient) do(input string, args ...string) error {
	return feed(input, c.env, c.name, slices.Concat(c.args, args)...)
}

func (c *loginClient) login(at, user, password string) error {
	return c.do(password, slices.Concat(c.auths, []string{"login", "-u", user, "--password-stdin", at})...)
}

func (c *loginClient) logout(at string) error {
	return c.do("", slices.Concat(c.auths, []string{"logout", at})...)
}

func (c *loginClient) pull(name string) error {
	return c.do("", slices.Concat(c.pulls, c.image(name+":1"))...)
}

// loginClients start the programs.
func (s *loginServer) loginClients() map[string]func(*testing.T) *loginClient {
	return map[string]func(*testing.T) *loginClient{"docker": s.docker, "podman": s.podman, "skopeo": s.skopeo, "crane": s.crane}
}

func (s *loginServer) docker(t *testing.T) *loginClient {
	d, dir := startDockerdIn(t, filepath.Join(s.root, "etc/docker"), s.at), t.TempDir()
	return &loginClient{name: "docker", auth: filepath.Join(dir, "config.json"), args: []string{"--config", dir, "-H", d.host},
		pulls: []string{"pull", "-q"}, image: func(name string) []string { return []string{name} }, registry: s.at + "/docker.io/"}
}

// podman is configured to have the server as a mirror.
func (s *loginServer) podman(t *testing.T) *loginClient {
	p := newPodman(t, s.at).(podman)
	env, auth := s.containers(t)
	return &loginClient{name: "podman", auth: auth, args: p.args, env: append(env, p.env[1:]...),
		pulls: []string{"pull", "-q", "--signature-policy", mustWrite(t, filepath.Join(p.dir, "policy.json"), anySignature)},
		image: func(name string) []string { return []string{name} }, registry: "docker.io/"}
}

func (s *loginServer) skopeo(t *testing.T) *loginClient {
	env, auth := s.containers(t)
	return &loginClient{name: "skopeo", auth: auth, args: []string{"--insecure-policy", "--registries-conf", filepath.Join(s.root, conf)}, env: env,
		pulls: []string{"copy", "-q"}, registry: "docker.io/",
		image: func(name string) []string { return []string{"docker://" + name, "dir:" + t.TempDir()} }}
}

// containers returns the variables that podman and skopeo have in common, and their file of logins.
func (s *loginServer) containers(t *testing.T) (env []string, auth string) {
	auth = mustWrite(t, filepath.Join(t.TempDir(), "auth.json"), "{}")
	return []string{"CONTAINERS_REGISTRIES_CONF=" + filepath.Join(s.root, conf), "SSL_CERT_FILE=" + s.ca(), "REGISTRY_AUTH_FILE=" + auth, "TMPDIR=" + t.TempDir()}, auth
}

func needsCrane(t *testing.T) {
	t.Helper()
	if _, err := exec.LookPath("crane"); err != nil {
		testenv.Lacks(t, "%v: go install github.com/google/go-containerregistry/cmd/crane@latest", err)
	}
}

func (s *loginServer) crane(t *testing.T) *loginClient {
	needsCrane(t)
	dir := t.TempDir()
	return &loginClient{name: "crane", auth: filepath.Join(dir, "config.json"), env: []string{"DOCKER_CONFIG=" + dir, "SSL_CERT_FILE=" + s.ca()},
		auths: []string{"auth"}, pulls: []string{"pull"}, image: func(name string) []string { return []string{name, filepath.Join(dir, "image.tar")} },
		registry: s.at + "/docker.io/"}
}
