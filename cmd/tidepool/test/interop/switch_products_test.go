package interop

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/crane"
	"github.com/google/go-containerregistry/pkg/v1/random"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// product is a registry that docs/moving.md has a configuration for. Neither Harbor nor Nexus runs here: nginx gives their URL layout to
// three instances of distribution, one hosted and two caches.
type product struct {
	domain         string
	locations      map[int]string // nginx's, by port
	reader, writer string         // users
	pulls          []namedPull
	pushes         map[string]bool // whether the writer may push to a repository
	hostedBases    []string        // the URLs under which clients find hosted names
}

// namedPull is a pull by crane or, if it has a mirror, by containerd. want is the image's original name, or refused.
type namedPull struct{ mirror, name, want string }

// The stand-in's backends. The first three are distribution.
const (
	hostedBackend    = "127.0.0.1:5001"
	hubCacheBackend  = "127.0.0.1:5002"
	quayCacheBackend = "127.0.0.1:5003"
	libraryBackend   = "127.0.0.1:5004" // the cache of Docker Hub, with library/ added to short names
	groupBackend     = "127.0.0.1:5005"
)

const (
	quayIP = "203.0.113.2"
	// ownName is part of every hosted name. Both public registries have strangers' images under those names.
	ownName = "platform"
)

var (
	hostedImages = []string{"platform/api:1", "platform/team/db/migrate:1", "platform-tools:1", "library/platform-base:1"}
	strangers    = []string{"platform/api:1", "platform/api:2", "platform/none:1", "library/platform-tools:2"}
	hubImages    = []string{"library/nginx:1", "acme/tool:1"}
	quayImages   = []string{"pause:1", "acme/tool:1", "busybox:1", "quay/busybox:1", "fluxcd/charts/flux:1"}
)

func location(path, backend string) string {
	return fmt.Sprintf("location /v2/%s { proxy_pass http://%s/v2/; }\n", path, backend)
}

var harbor = product{
	domain:    "harbor.corp",
	locations: map[int]string{443: location("", hostedBackend) + location("hub/", libraryBackend) + location("quay/", quayCacheBackend)},
	reader:    "robot$nodes",
	writer:    "robot$platform+ci",
	pulls: []namedPull{
		{"", "harbor.corp/platform/api:1", "hosted/platform/api:1"},
		{"", "harbor.corp/platform/team/db/migrate:1", "hosted/platform/team/db/migrate:1"},
		{"", "harbor.corp/platform/api:2", refused},
		{"", "harbor.corp/platform/none:1", refused},
		{"", "harbor.corp/library/nginx:1", refused},
		{"", "harbor.corp/hub/library/nginx:1", "hub/library/nginx:1"},
		{"", "harbor.corp/hub/nginx:1", "hub/library/nginx:1"},
		{"", "harbor.corp/hub/acme/tool:1", "hub/acme/tool:1"},
		{"", "harbor.corp/quay/acme/tool:1", "quay/acme/tool:1"},
		{"", "harbor.corp/quay/pause:1", "quay/pause:1"},
		{"", "harbor.corp/quay/fluxcd/charts/flux:1", "quay/fluxcd/charts/flux:1"},
		{"harbor.corp/v2/hub", "docker.io/library/nginx:1", "hub/library/nginx:1"},
		{"harbor.corp/v2/quay", "quay.io/pause:1", "quay/pause:1"},
		{"harbor.corp/v2/quay", "quay.io/quay/busybox:1", "quay/quay/busybox:1"},
		{"harbor.corp/v2/quay", "quay.io/fluxcd/charts/flux:1", "quay/fluxcd/charts/flux:1"},
		{"harbor.corp/v2/platform", "docker.io/team/db/migrate:1", "hosted/platform/team/db/migrate:1"},
		{"harbor.corp", "docker.io/library/platform-base:1", "hosted/library/platform-base:1"},
		{"harbor.corp", "docker.io/platform/none:1", refused},
	},
	pushes:      map[string]bool{"harbor.corp/platform/new/app": true, "harbor.corp/hub/acme/tool": false},
	hostedBases: []string{"harbor.corp/v2/"},
}

var nexus = product{
	domain: "nexus.corp",
	locations: map[int]string{
		443: "location = /v2/ { proxy_pass http://" + hostedBackend + "; }\n" + location("docker-hosted/", hostedBackend) +
			location("docker-hub/", libraryBackend) + location("docker-quay/", quayCacheBackend) + location("docker-group/", groupBackend),
		8082: location("", groupBackend),
		8083: location("", hostedBackend),
	},
	reader: "nodes",
	writer: "ci",
	pulls: []namedPull{
		{"", "nexus.corp:8083/platform/api:1", "hosted/platform/api:1"},
		{"", "nexus.corp:8083/library/nginx:1", refused},
		{"", "nexus.corp:8082/platform/api:1", "hosted/platform/api:1"},
		{"", "nexus.corp:8082/platform-tools:1", "hosted/platform-tools:1"},
		{"", "nexus.corp:8082/platform/api:3", refused},
		{"", "nexus.corp:8082/nginx:1", "hub/library/nginx:1"},
		{"", "nexus.corp:8082/acme/tool:1", "hub/acme/tool:1"},
		{"", "nexus.corp:8082/pause:1", "quay/pause:1"},
		{"", "nexus.corp/docker-group/fluxcd/charts/flux:1", "quay/fluxcd/charts/flux:1"},
		{"", "nexus.corp/docker-group/platform/team/db/migrate:1", "hosted/platform/team/db/migrate:1"},
		{"", "nexus.corp/docker-hosted/platform/api:1", "hosted/platform/api:1"},
		{"", "nexus.corp/docker-hub/nginx:1", "hub/library/nginx:1"},
		{"", "nexus.corp/docker-quay/acme/tool:1", "quay/acme/tool:1"},
		{"nexus.corp:8082", "docker.io/library/nginx:1", "hub/library/nginx:1"},
		{"nexus.corp:8082", "docker.io/platform/api:1", "hosted/platform/api:1"},
		{"nexus.corp:8082", "quay.io/fluxcd/charts/flux:1", "quay/fluxcd/charts/flux:1"},
		{"nexus.corp/v2/docker-group", "docker.io/platform/api:1", "hosted/platform/api:1"},
		{"nexus.corp/v2/docker-quay", "quay.io/acme/tool:1", "quay/acme/tool:1"},
		{"nexus.corp/v2/docker-hosted", "docker.io/platform/none:1", refused},
	},
	pushes: map[string]bool{
		"nexus.corp:8083/platform/by-port": true, "nexus.corp/docker-hosted/platform/by-path": true, "nexus.corp/docker-hub/acme/tool": false,
	},
	hostedBases: []string{"nexus.corp:8082/v2/", "nexus.corp:8083/v2/", "nexus.corp/v2/docker-group/", "nexus.corp/v2/docker-hosted/"},
}

// TestClientsKeepTheirNames replaces stand-ins for Harbor and Nexus with the configurations and commands of docs/moving.md. Clients pull
// and push under the same names and with the same passwords before and afterwards.
func TestClientsKeepTheirNames(t *testing.T) {
	for name, p := range map[string]product{"harbor": harbor, "nexus": nexus} {
		t.Run(name, func(t *testing.T) {
			if !inNetwork(t, "docker-registry", "nginx", "containerd", "ctr", "crane", "nsenter", "unshare") {
				return
			}
			s := newProductSite(t, p)
			standIn := s.runStandIn()
			s.checkClients(before)

			s.hub.Forget() // like Nexus, the stand-in asks the public registries for hosted names
			s.quay.Forget()
			config := recipe(t, "moving.md", "default_upstream: "+p.domain)
			s.configure(config)
			for _, user := range s.accounts() {
				passwd := strings.Replace(strings.TrimSpace(recipe(t, "moving.md", "tidepool passwd 'robot")), harbor.writer, user, 1)
				s.container.sh(passwd + " <<<'" + passwordOf(user) + "'")
			}
			pool := s.serve()
			for _, host := range append(s.addresses(), "tidepool.corp") {
				s.host.sh("crane auth login " + host + " --username admin --password '" + passwordOf("admin") + "'")
			}
			loop := recipe(t, "moving.md", "crane catalog "+p.domain)
			s.checkLoopReportsFailures(loop)
			s.host.sh(loop)
			s.takeAddress(standIn)
			s.checkClients(after)
			s.checkRules()
			s.checkHostedNamesStayInside()

			if p.domain == nexus.domain {
				must(t, pool.Stop())
				s.checkNexusVariants(config)
			}
		})
	}
}

// productSite has the stand-in and the clients on its host, and tidepool in its container.
type productSite struct {
	*site
	product
	quay      *origintest.Origin
	names     certificate
	transport *http.Transport
	digests   map[string]string // by the names in namedPull.want, and of pushed tags
}

func newProductSite(t *testing.T, p product) *productSite {
	s := &productSite{site: newSite(t), product: p, quay: origintest.New(), digests: map[string]string{}}
	s.names = newCertificateFor(t, p.domain, "tidepool.corp", "quay.io")
	s.host.sh(fmt.Sprintf(`printf '%s %s\n%s tidepool.corp\n%s quay.io\n' >>/etc/hosts
cat %s >>"$SSL_CERT_FILE" && cp %s /etc/tidepool/tls.crt && cp %s /etc/tidepool/tls.key`,
		hostIP, p.domain, containerIP, quayIP, s.names.ca, s.names.cert, s.names.key))
	s.transport = s.names.transport
	s.transport.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, strings.Replace(address, p.domain, hostIP, 1))
	}

	testenv.Arrange(t, "ip", "address", "add", quayIP, "dev", "lo")
	listener, err := net.Listen("tcp", quayIP+":443")
	must(t, err)
	server := s.quay.Server()
	go func() { _ = server.ServeTLS(listener, s.names.cert, s.names.key) }() // until it is closed
	t.Cleanup(func() { _ = server.Close() })

	s.hub.RequireToken(origintest.TokenServer{})
	s.hub.Private("library/pause", "fluxcd/charts/flux") // Docker Hub denies the repositories that it does not have
	s.putImages(s.hub, "hub", slices.Concat(hubImages, strangers))
	s.putImages(s.quay, "quay", slices.Concat(quayImages, strangers))
	s.runContainerd()
	return s
}

func (s *productSite) putImages(registry *origintest.Origin, prefix string, images []string) {
	for _, image := range images {
		repo, tag, _ := strings.Cut(image, ":")
		s.digests[prefix+"/"+image] = registry.PutImage(repo, tag, origintest.Spec{Seed: uint64(len(s.digests))}).Top.Digest.String()
	}
}

func passwordOf(user string) string { return "secret of " + user }

func (p product) accounts() []string { return []string{"admin", p.reader, p.writer} }

// addresses returns the product's addresses as they appear in image names.
func (p product) addresses() (all []string) {
	for port := range p.locations {
		all = append(all, strings.TrimSuffix(fmt.Sprint(p.domain, ":", port), ":443"))
	}
	return all
}

// blockingPolicy answers 412 for one image while a file exists, as Harbor does for a vulnerable one.
const (
	policyFile     = "/run/blocking-policy"
	blockingPolicy = "location = /v2/platform/api/manifests/1 { if (-f " + policyFile + ") { return 412; } proxy_pass http://" + hostedBackend + "; }\n"
)

// checkLoopReportsFailures runs the loop that copies all repositories without a catalog, and while one image is blocked.
func (s *productSite) checkLoopReportsFailures(loop string) {
	wantReport := func(script, want string) {
		out, err := s.host.command("bash", "-c", script).CombinedOutput() // without -e, like an operator's shell
		if err == nil || !strings.HasSuffix(string(out), want+"\n") {
			s.t.Errorf("got %v, want a failure that ends with %q: %s", err, want, out)
		}
	}
	wantReport(strings.Replace(loop, "crane catalog", "false", 1), "Not copied: everything")
	s.host.sh("touch " + policyFile)
	wantReport(loop, "Not copied: platform/api")
	s.host.sh("rm " + policyFile)
}

// checkImmutableTags moves a tag that the manual's rule for Harbor protects, and one that it does not.
func (s *productSite) checkImmutableTags() {
	for tag, mayMove := range map[string]bool{"v1": false, "latest": true} {
		for _, isAccepted := range []bool{true, mayMove} {
			image, err := random.Image(100, 1)
			must(s.t, err)
			if err := crane.Push(image, "harbor.corp/platform/api:"+tag, s.as(s.writer)...); (err == nil) != isAccepted {
				s.t.Errorf("push of %s: got %v, want it accepted: %t", tag, err, isAccepted)
			}
		}
	}
}

// runStandIn starts and fills the old registry, and returns its nginx.
func (s *productSite) runStandIn() *programtest.Process {
	t := s.t
	for address, remote := range map[string]string{hostedBackend: "", hubCacheBackend: "registry-1.docker.io", quayCacheBackend: "quay.io"} {
		conf := fmt.Sprintf(`version: 0.1
log: {level: error, accesslog: {disabled: true}}
storage: {filesystem: {rootdirectory: /var/lib/registry/%s}}
http: {addr: %q}
`, cmp.Or(remote, "hosted"), address)
		if remote != "" {
			conf += "proxy: {remoteurl: https://" + remote + "}\n"
		}
		start(t, s.host.command("docker-registry", "serve", write(t, "config.yml", conf)), "tcp", address)
	}
	source := origintest.New()
	s.putImages(source, "hosted", hostedImages)
	address := origintest.Serve(t, source).Addr()
	for _, image := range hostedImages {
		must(t, crane.Copy(address+"/"+image, hostedBackend+"/"+image, crane.Insecure))
	}

	var users, servers strings.Builder
	for _, user := range s.accounts() {
		fmt.Fprintf(&users, "%s:{PLAIN}%s\n", user, passwordOf(user))
	}
	for port, locations := range s.locations {
		fmt.Fprintf(&servers, "server { listen %s:%d ssl; auth_basic registry;\n%s%s}\n", hostIP, port, blockingPolicy, locations)
	}
	conf := fmt.Sprintf(`daemon off; master_process off; user root; pid /run/nginx.pid; events {}
http {
  access_log off; absolute_redirect off; client_max_body_size 0;
  ssl_certificate %[1]s; ssl_certificate_key %[2]s; auth_basic_user_file %[3]s;
  server {
    listen %[4]s;
    location / { rewrite ^/v2/([^/]+/(manifests|blobs|tags)/[^/]+)$ /v2/library/$1 break; proxy_pass http://%[5]s; }
  }
  server {
    listen %[6]s; proxy_intercept_errors on; recursive_error_pages on;
    location / { proxy_pass http://%[7]s; error_page 404 = @hub; }
    location @hub { proxy_pass http://%[4]s; error_page 401 403 404 500 = @quay; }
    location @quay { proxy_pass http://%[8]s; }
  }
  %[9]s
}`, s.names.cert, s.names.key, write(t, "users", users.String()),
		libraryBackend, hubCacheBackend, groupBackend, hostedBackend, quayCacheBackend, &servers)
	return start(t, s.host.command("nginx", "-e", "stderr", "-c", write(t, "nginx.conf", conf)), "tcp", hostIP+":443")
}

func (s *productSite) configure(config string) {
	must(s.t, os.WriteFile(s.host.path(configFile), []byte(config), 0o600))
}

func (s *productSite) serve() *programtest.Process {
	return start(s.t, s.container.command("tidepool", "serve", "--data", "/var/lib/tidepool", "--disk", "256MiB"), "tcp", containerIP+":443")
}

// takeAddress stops the stand-in, and forwards its ports to tidepool.
func (s *productSite) takeAddress(standIn *programtest.Process) {
	standIn.Kill()
	s.transport.CloseIdleConnections()
	for port := range s.locations {
		listener, err := net.Listen("tcp", fmt.Sprint(hostIP, ":", port))
		must(s.t, err)
		s.t.Cleanup(func() { _ = listener.Close() })
		go forward(listener, containerIP+":443")
	}
}

func (s *productSite) as(user string) []crane.Option {
	return []crane.Option{crane.WithTransport(s.transport), crane.WithAuth(&authn.Basic{Username: user, Password: passwordOf(user)})}
}

// checkClients makes the requests whose results are the same for the stand-in and for tidepool.
func (s *productSite) checkClients(phase string) {
	t := s.t
	pulls := slices.Clone(s.pulls)
	for _, repo := range slices.Sorted(maps.Keys(s.pushes)) {
		image, err := random.Image(100, 1)
		must(t, err)
		digest, err := image.Digest()
		must(t, err)
		s.digests[repo+":"+phase] = digest.String()
		if err := crane.Push(image, repo+":"+phase, s.as(s.writer)...); (err == nil) != s.pushes[repo] {
			t.Errorf("%s: push to %s: got %v, want it accepted: %t", phase, repo, err, s.pushes[repo])
		}
		if s.pushes[repo] {
			for _, tag := range slices.Compact([]string{before, phase}) {
				pulls = append(pulls, namedPull{"", repo + ":" + tag, repo + ":" + tag})
			}
		}
	}
	for _, p := range pulls {
		s.checkPull(phase, p)
	}
}

func (s *productSite) checkPull(phase string, p namedPull) {
	s.t.Helper()
	download := s.byCrane
	if p.mirror != "" {
		download = s.byContainerd
	}
	got, err := download(p)
	if (err != nil) != (p.want == refused) || err == nil && got != s.digests[p.want] {
		s.t.Errorf("%s: %s (mirror %q): got %q, %v; want %s %s", phase, p.name, p.mirror, got, err, p.want, s.digests[p.want])
	}
}

func (s *productSite) byCrane(p namedPull) (digest string, err error) {
	image, err := crane.Pull(p.name, s.as(s.reader)...)
	if err != nil {
		return "", err
	}
	hash, err := image.Digest()
	return hash.String(), errors.Join(err, crane.SaveOCI(image, s.t.TempDir()))
}

func (s *productSite) byContainerd(p namedPull) (digest string, err error) {
	registry, _, _ := strings.Cut(p.name, "/")
	dir := filepath.Join(s.t.TempDir(), registry)
	must(s.t, os.Mkdir(dir, 0o700))
	hosts := fmt.Sprintf("server = %[1]q\noverride_path = %[2]t\n[host.%[1]q]\noverride_path = %[2]t\n",
		"https://"+p.mirror, strings.Contains(p.mirror, "/"))
	must(s.t, os.WriteFile(filepath.Join(dir, "hosts.toml"), []byte(hosts), 0o600))
	var stderr strings.Builder
	cmd := s.host.shell(fmt.Sprintf(`ctr content fetch --all-platforms --hosts-dir %s --user '%s:%s' %s >&2
ctr images list | awk 'NR == 2 {print $3}'
ctr images remove --sync %[4]s >&2`, filepath.Dir(dir), s.reader, passwordOf(s.reader), p.name))
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%w: %s", err, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}

// get requests a URL without its scheme as a user, or anonymously.
func (s *productSite) get(user, url string) (*http.Response, string) {
	if user != anonymous {
		user += ":" + passwordOf(user)
	}
	return request(s.t, s.transport, http.MethodGet, "https://"+url, user, "")
}

// checkRules checks the manual's access rules, which are finer than the stand-in's.
func (s *productSite) checkRules() {
	want := func(status int, user, repo string) {
		if res, body := s.get(user, repo+"/manifests/1"); res.StatusCode != status {
			s.t.Errorf("%s as %q: got %s, want %d: %s", repo, user, res.Status, status, body)
		}
	}
	for _, base := range s.hostedBases {
		want(http.StatusUnauthorized, anonymous, base+"platform/api")
	}
	if s.domain == harbor.domain {
		want(http.StatusOK, anonymous, "harbor.corp/v2/quay/pause")
		want(http.StatusUnauthorized, anonymous, "harbor.corp/v2/hub/acme/tool")
		want(http.StatusForbidden, s.writer, "harbor.corp/v2/library/platform-base")
		s.checkImmutableTags()
	}
}

// checkHostedNamesStayInside requests hosted names that are missing in every form, and checks that no public registry has seen a hosted
// name since tidepool started.
func (s *productSite) checkHostedNamesStayInside() {
	digest := s.digests["hub/platform/api:2"]
	paths := []string{
		"platform/api/manifests/2", "platform/api/manifests/" + digest, "platform/api/blobs/" + digest, "platform-tools/manifests/2",
		"library/platform-tools/manifests/2", "platform/none/manifests/1", "platform/none/tags/list", "platform/team/db/none/manifests/1",
	}
	for _, base := range s.hostedBases {
		for _, query := range []string{"", "?ns=docker.io", "?ns=quay.io", "?ns=ghcr.io", "?ns=" + s.domain} {
			for _, path := range paths {
				if res, body := s.get(s.reader, base+path+query); res.StatusCode != http.StatusNotFound {
					s.t.Errorf("%s: got %s, want 404: %s", base+path+query, res.Status, body)
				}
			}
			s.get(s.reader, base+"platform/api/tags/list"+query)
			s.get(s.reader, base+"platform/api/referrers/"+digest+query)
		}
	}
	for name, registry := range map[string]*origintest.Origin{"Docker Hub": s.hub, "Quay": s.quay} {
		requests := registry.Requests()
		if len(requests) == 0 {
			s.t.Errorf("%s has logged no requests, not even for its own images", name)
		}
		for _, r := range requests {
			if strings.Contains(r.Path+r.Query, ownName) {
				s.t.Errorf("%s has seen a hosted name: %s %s?%s", name, r.Method, r.Path, r.Query)
			}
		}
	}
}

// checkNexusVariants follows the manual's advice for a proxy repository's port, and leaves out denied_is_missing.
func (s *productSite) checkNexusVariants(config string) {
	config = strings.Replace(config, "aliases:\n", "aliases:\n  - "+recipe(s.t, "moving.md", `{from: "quay.io/**"`)+"\n", 1)
	s.configure(strings.ReplaceAll(config, ", denied_is_missing: true", ""))
	s.serve()
	s.transport.CloseIdleConnections()
	s.checkPull("with the alias for quay.io", namedPull{"nexus.corp:8082", "quay.io/acme/tool:1", "quay/acme/tool:1"})
	s.hub.Private("quay/busybox")
	for _, user := range []string{s.reader, s.writer} { // whoever may push gets 404 instead of 403
		if res, body := s.get(user, "nexus.corp:8082/v2/quay/busybox/manifests/1"); !strings.Contains(body, "denied_is_missing") {
			s.t.Errorf("as %s: got %s, want an error that names denied_is_missing: %s", user, res.Status, body)
		}
	}
}
