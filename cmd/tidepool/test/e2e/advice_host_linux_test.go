package e2e

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// inAdviceNetwork is testenv.InNetwork with addresses for tidepool and the registries. Docker verifies nothing in 127.0.0.0/8.
func inAdviceNetwork(t *testing.T, programs ...string) bool {
	t.Helper()
	testenv.Extended(t)
	if !testenv.InNetwork(t, append(programs, "curl", "unshare")...) {
		return false
	}
	for _, address := range []string{gateway, hubAddress} {
		testenv.Arrange(t, "ip", "address", "add", address, "dev", "lo")
	}
	return true
}

// adviceHost is a host on which a user follows tidepool's instructions. It can reach Docker Hub and ghcr.io, so a client that bypasses
// tidepool succeeds, as it would in real life, and only the registries' logs show it.
type adviceHost struct {
	*clientMachine
	pool     *tidepool
	upstream *origintest.Origin // the registries as tidepool reaches them
	direct   *origintest.Origin // the registries as clients reach them
	pushes   atomic.Pointer[httputil.ReverseProxy]
	url      string // of tidepool
	flags    string // tell setup the server's address and CA
	images   uint64
}

// newAdviceHost starts a tidepool for the scheme http or https. access has more keys for that section of its configuration.
func newAdviceHost(t *testing.T, scheme, access string) *adviceHost {
	t.Helper()
	h := &adviceHost{clientMachine: &clientMachine{T: t}, upstream: origintest.New(), direct: origintest.New()}
	h.root, _ = freshMachine(t)
	h.in = func(args ...string) (string, error) { return try(nil, "unshare", h.inside(args...)...) }
	for name, text := range map[string]string{
		"etc/hosts":                      fmt.Sprintf("127.0.0.1 localhost\n%s registry-1.docker.io ghcr.io\n%s ghcr.corp\n", hubAddress, gateway),
		"etc/resolv.conf":                "nameserver 127.0.0.1\n",
		"etc/containers/policy.json":     anySignature,
		"etc/containers/containers.conf": "[engine]\nlock_type = 'file'\ncgroup_manager = 'cgroupfs'\nevents_logger = 'none'\n",
	} {
		must(t, os.RemoveAll(filepath.Join(h.root, name))) // it may be a link to a file of the real host
		h.write(name, text)
	}
	for _, dir := range []string{"run", "lib", "bin", "home/.docker/cli-plugins"} {
		must(t, os.MkdirAll(filepath.Join(h.root, dir), 0o755))
	}
	bin, err := program()
	must(t, err)
	must(t, os.Symlink(bin, filepath.Join(h.root, "bin/tidepool")))
	h.serveRegistries()

	at := strings.Replace(address(t), "127.0.0.1", gateway, 1)
	h.url = scheme + "://" + at
	h.flags = " --address " + h.url
	if scheme == "https" {
		run(t, nil, bin, "cert", "--dir", h.root+"/tls", gateway)
		h.flags += " --ca " + h.root + "/tls/ca.crt"
		access = fmt.Sprintf("tls_cert: %[1]s/tls.crt, tls_key: %[1]s/tls.key, %s", h.root+"/tls/"+gateway, access)
	}
	h.write("config.yaml", fmt.Sprintf("access: {url: '%s', %s}\nwell_known: false\nhosts: {ghcr.corp: ghcr.io}\n"+
		"upstreams: {docker.io: {endpoints: ['%[3]s']}, ghcr.io: {endpoints: ['%[3]s']}, apps.corp: {type: hosted}}\n",
		h.url, access, origintest.Serve(t, h.upstream).URL))
	h.pool = serve(t, "--config", h.root+"/config.yaml", "--listen", at)
	return h
}

// inside returns the arguments with which unshare runs a command on the host.
func (h *adviceHost) inside(command ...string) []string {
	const enter = `cd "$0" && mount --bind etc /etc && mount --bind run /run && mount --bind lib /var/lib &&
		exec env -i PATH="$0/bin:$PATH" HOME="$0/home" TMPDIR="$0" SSL_CERT_FILE="$0/public.crt" STORAGE_DRIVER=vfs DOCKER_BUILDKIT=1 "$@"`
	return slices.Concat([]string{"--mount", "sh", "-c", enter, h.root, noAdmin}, command)
}

func (h *adviceHost) serveRegistries() {
	ca, err := origintest.NewCA()
	must(h.T, err)
	h.write("public.crt", string(ca.PEM()))
	cert, err := ca.Issue(time.Now().Add(time.Hour), "registry-1.docker.io", "ghcr.io")
	must(h.T, err)
	l, err := tls.Listen("tcp", hubAddress+":443", &tls.Config{Certificates: []tls.Certificate{cert}})
	must(h.T, err)
	s := h.direct.Server()
	s.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/v2/team/pushed/") && h.pushes.Load() != nil {
			r.Header.Set("X-Forwarded-Proto", "https")
			h.pushes.Load().ServeHTTP(w, r)
			return
		}
		h.direct.ServeHTTP(w, r)
	})
	go s.Serve(l) // until Close
	h.Cleanup(func() { _ = s.Close() })
}

// pushesToRegistry checks that a command pushes team/pushed:1 to the registry itself.
func (h *adviceHost) pushesToRegistry(command string) {
	h.Helper()
	dir := h.TempDir()
	h.pushes.Store(httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: open(h.T, dir, false).addr}))
	h.sh(command, true, "")
	if !exists(dir + "/docker/registry/v2/repositories/team/pushed/_manifests/tags/1") {
		h.Errorf("%s: want the image in the registry", command)
	}
}

// publish returns the name of a new image. Like Docker's official images, it has an attestation, whose referrers Docker 29 requests.
func (h *adviceHost) publish(registry string) (name string, img *origintest.Image) {
	h.images++
	repo := fmt.Sprint("team/app", h.images)
	img = origintest.Build(origintest.Spec{Seed: h.images, Platforms: []string{own().String(), "unknown/unknown"}})
	var index map[string]any
	must(h.T, json.Unmarshal(img.Top.Content.Bytes(), &index))
	index["manifests"].([]any)[1].(map[string]any)["annotations"] = map[string]string{
		"vnd.docker.reference.type": "attestation-manifest", "vnd.docker.reference.digest": img.Variants[0].Manifest.Digest.String(),
	}
	text, err := json.Marshal(index)
	must(h.T, err)
	for _, o := range []*origintest.Origin{h.upstream, h.direct} {
		o.Put(repo, "1", img)
		o.PutManifest(repo, "1", content.TypeIndex, origintest.Bytes(text))
	}
	return registry + "/" + repo + ":1", img
}

// The commands that fetch the image $image.
const (
	dockerPull  = "docker pull -q $image"
	dockerBuild = `echo "FROM $image" | docker build -q -`
	podmanPull  = "podman pull -q $image"
	ctrPull     = "ctr content fetch --hosts-dir /etc/containerd/certs.d $image"
)

// usesCache checks that a command fetches a new image through tidepool alone, and returns the image's name.
func (h *adviceHost) usesCache(command, registry string) string {
	h.Helper()
	name, img := h.publish(registry)
	h.staysOffRegistry("image="+name+"; "+command, true, "")
	if h.upstream.Count(origintest.Of(img.Variants[0].Config.Digest)) == 0 {
		h.Errorf("%s: want tidepool to fetch %s", command, name)
	}
	return name
}

// staysOffRegistry is sh for a command that must not contact a registry.
func (h *adviceHost) staysOffRegistry(command string, succeeds bool, says string) {
	h.Helper()
	h.direct.Forget()
	h.sh(command, succeeds, says)
	if got := h.direct.Requests(); len(got) > 0 {
		h.Errorf("%s: %d requests bypassed tidepool, such as %s; want none", command, len(got), got[0].Path)
	}
}

// bypassesCache checks that a command fetches a new image from the registry itself.
func (h *adviceHost) bypassesCache(command, registry string) {
	h.Helper()
	name, img := h.publish(registry)
	h.sh("image="+name+"; "+command, true, "")
	if h.direct.Count(origintest.Of(img.Variants[0].Config.Digest)) == 0 {
		h.Errorf("%s: want %s to come from the registry itself", command, name)
	}
}

// advice runs a command, and returns the group in a pattern that its output must match.
func (h *adviceHost) advice(command, pattern string) string {
	h.Helper()
	out, err := h.in("sh", "-c", command+" 2>&1 || :")
	must(h.T, err)
	match := regexp.MustCompile(pattern).FindStringSubmatch(out)
	if match == nil {
		h.Fatalf("%s: want output that matches %s, got:\n%s", command, pattern, out)
	}
	return match[1]
}

func (h *adviceHost) installer(client string) string {
	h.Helper()
	return h.advice("tidepool setup "+client+" --config config.yaml", `(curl .*)sudo sh`) + "sh"
}

// admin returns a tidepool command for the host's server.
func (h *adviceHost) admin(args string) string {
	return "TIDEPOOL_ADMIN=" + h.pool.admin + " tidepool " + args
}

// daemon starts a program on the host, and waits until the command ready succeeds.
func (h *adviceHost) daemon(command, ready string) *process {
	h.Helper()
	p := start(h.T, nil, "unshare", h.inside(strings.Fields(command)...)...)
	p.await(h.T, ready, func() bool {
		_, err := h.in(strings.Fields(ready)...)
		return err == nil
	})
	return p
}

func (h *adviceHost) startContainerd() {
	h.write("containerd.toml", "version = 2\ndisabled_plugins = ['io.containerd.grpc.v1.cri', 'io.containerd.internal.v1.opt']\n")
	h.daemon("containerd --config containerd.toml", "ctr --connect-timeout 1s version")
}

// startDocker starts the dockerd on the PATH with the "classic" or the "containerd" image store.
func (h *adviceHost) startDocker(store string) *process {
	h.Helper()
	// Debian's client has BuildKit built in. Newer ones need the plugin.
	h.sh(`if plugin=$(command -v docker-buildx); then ln -sf "$plugin" home/.docker/cli-plugins; fi
		docker buildx version || ln -sf /usr/bin/docker bin/docker`, true, "")
	driver := map[string]string{"classic": "vfs", "containerd": "native --feature containerd-snapshotter=true"}[store]
	p := h.daemon("dockerd --bridge=none --iptables=false --ip6tables=false --ip-forward=false --userland-proxy=false --storage-driver "+driver,
		"docker version")
	h.sh("docker info | grep io.containerd.snapshotter", store == "containerd", "")
	return p
}

// dockerStores returns the image stores to test. The containerd store reads hosts.toml files since Docker 28.
func dockerStores(t *testing.T) []string {
	t.Helper()
	out, err := exec.Command("dockerd", "--version").Output()
	must(t, err)
	var major int
	_, err = fmt.Sscanf(string(out), "Docker version %d.", &major)
	must(t, err)
	if major < 28 {
		t.Logf("testing only the classic store of %s", out)
		return []string{"classic"}
	}
	return []string{"classic", "containerd"}
}
