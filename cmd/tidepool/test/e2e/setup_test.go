package e2e

import (
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const (
	certsDir = "etc/containerd/certs.d"
	conf     = "etc/containers/registries.conf.d/tidepool.conf"
)

// machine is a directory in which setup has written the files of clients, for a server at address.
func machine(t *testing.T, address string, clients []string, args ...string) string {
	t.Helper()
	root := t.TempDir()
	for _, client := range clients {
		setUp(t, root, client, append([]string{"--write", "--address", address}, args...)...)
	}
	return root
}

// setUp runs setup for the machine whose files are below root, which has no configuration of tidepool's.
func setUp(t *testing.T, root, client string, args ...string) string {
	t.Helper()
	bin, err := program()
	must(t, err)
	out, err := try([]string{"HOME=" + root, "XDG_CONFIG_HOME=" + root, noAdmin}, bin, append([]string{"setup", client, "--root", root}, args...)...)
	if err != nil {
		t.Error(err)
	}
	return out
}

// app is a registry with one image, and the digest of that.
func app(t *testing.T, repo string, seed uint64) (at, digest string) {
	t.Helper()
	o := origintest.New()
	digest = o.PutImage(repo, "1", origintest.Spec{Seed: seed, Layers: []origintest.Layer{{Size: 1 << 10}}}).Top.Digest.String()
	return strings.TrimPrefix(origintest.Serve(t, o).URL, "http://"), digest
}

// TestSetupIsUnderstood has clients pull by the files that setup writes: the registry that they ask for is not there but
// through tidepool.
func TestSetupIsUnderstood(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	needs(t, "dockerd", "docker", "containerd", "ctr", "podman", "skopeo")
	needsRoot(t)
	const ref, otherRef = "docker.io/library/app:1", "ghcr.io/org/app:1"
	registry, digest := app(t, "library/app", 0)
	other, otherDigest := app(t, "org/app", 1)
	pool := serve(t, "--upstream", "docker.io=http://"+registry, "--upstream", "ghcr.io=http://"+other)
	root := t.TempDir()
	mustWrite(t, filepath.Join(root, "etc/docker/daemon.json"), `{"max-concurrent-downloads": 2, "registry-mirrors": ["http://127.0.0.1:1"]}`)
	for _, client := range []string{"docker", "containerd", "podman"} {
		setUp(t, root, client, "--write", "--address", pool.addr)
	}
	t.Run("docker", func(t *testing.T) {
		d := startDockerdBy(t, filepath.Join(root, "etc/docker/daemon.json"), pool.addr)
		run(t, nil, "docker", "-H", d.host, "pull", "-q", ref)
		if got := run(t, nil, "docker", "-H", d.host, "image", "inspect", "-f", "{{.RepoDigests}}", ref); !strings.Contains(got, digest) {
			t.Errorf("got %s, want %s", got, digest)
		}
	})
	t.Run("containerd", func(t *testing.T) {
		c := startContainerd(t, "127.0.0.1:1").(containerd)
		unknown, unknownDigest := app(t, "org/app", 2)
		for ref, digest := range map[string]string{ref: digest, otherRef: otherDigest, unknown + "/org/app:1": unknownDigest} {
			if err := c.fetch(root, ref); err != nil {
				t.Errorf("by the files that setup wrote, this image does not come: %v", err)
				continue
			}
			checkBlobs(t, c.blobs, digest)
		}
		for _, more := range [][]string{{"--second-address", pool.addr}, {"--second-address", pool.addr, "--fallback"}} {
			if err := c.fetch(machine(t, "127.0.0.1:1", []string{"containerd"}, more...), ref); err != nil {
				t.Errorf("the second member is not asked: %v", err)
			}
		}
	})
	t.Run("podman", func(t *testing.T) { // skopeo reads the same file, and can be told where it is
		for ref, digest := range map[string]string{ref: digest, otherRef: otherDigest, pool.addr + "/" + ref: digest} {
			dir := t.TempDir()
			if _, err := skopeoBy(root, "copy", "-q", "docker://"+ref, "dir:"+dir); err != nil {
				t.Errorf("by the file that setup wrote, this image does not come: %v", err)
			} else if got := "sha256:" + hashFile(t, filepath.Join(dir, "manifest.json")); got != digest {
				t.Errorf("got %s, want %s", got, digest)
			}
		}
		if out, err := skopeoBy(root, "list-tags", "docker://"+pool.addr+"/docker.io/library/app"); err != nil || !strings.Contains(out, `"1"`) {
			t.Errorf("tags by the long name: %s %v", out, err)
		}
		if _, err := skopeoBy(root, "inspect", "--no-tags", "docker://"+ref); err != nil {
			t.Error(err)
		}
		p := newPodman(t, pool.addr).(podman)
		p.env[0] = "CONTAINERS_REGISTRIES_CONF=" + filepath.Join(root, conf)
		if _, err := try(p.env, "podman", append(p.args, "login", "--authfile", filepath.Join(p.dir, "auth.json"), "-u", "me", "-p", "secret", pool.addr)...); err != nil {
			t.Errorf("podman login: %v", err)
		}
	})
}

// fetch pulls an image by the hosts.toml files below root.
func (c containerd) fetch(root, ref string) error {
	_, err := try(nil, "ctr", "-a", c.socket, "content", "fetch", "--hosts-dir", filepath.Join(root, certsDir), ref)
	return err
}

// skopeoBy runs skopeo by the registries.conf below root.
func skopeoBy(root string, args ...string) (string, error) {
	return try([]string{"TMPDIR=" + root}, "skopeo", append([]string{"--registries-conf", filepath.Join(root, conf), "--insecure-policy"}, args...)...)
}

// refuser is a server that refuses everything and remembers what it was asked for.
type refuser struct {
	*httptest.Server
	mu  sync.Mutex
	all []string
}

func (r *refuser) ServeHTTP(w http.ResponseWriter, q *http.Request) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.all = append(r.all, q.Method+" "+q.URL.Path)
	http.Error(w, "no", http.StatusForbidden)
}

// take is what came since it was called last.
func (r *refuser) take() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := strings.Join(r.all, "\n")
	r.all = nil
	return all
}

func newRefuser(t *testing.T) *refuser {
	r := new(refuser)
	r.Server = httptest.NewServer(r)
	t.Cleanup(r.Close)
	return r
}

// TestSetupAndPushes has containerd push by the files that setup writes. It does not say in a parameter which registry is
// meant, so that the path must; and what is for a registry that tidepool need not know goes there.
func TestSetupAndPushes(t *testing.T) {
	t.Parallel()
	needs(t, "containerd", "ctr")
	needsRoot(t)
	pool, other := newRefuser(t), newRefuser(t)
	at := strings.TrimPrefix(pool.URL, "http://")
	source, _ := app(t, "org/app", 0)
	c := startContainerd(t, "127.0.0.1:1").(containerd)
	push := func(root, ref string) {
		if _, err := try(nil, "ctr", "-a", c.socket, "images", "push", "--hosts-dir", filepath.Join(root, certsDir), ref, source+"/org/app:1"); err == nil {
			t.Errorf("%s was pushed to a server that refuses everything", ref)
		}
	}
	must(t, c.fetch(t.TempDir(), source+"/org/app:1"))
	push(machine(t, at, []string{"containerd"}), "ghcr.io/org/app:1")
	if got := pool.take(); !strings.Contains(got, " /v2/ghcr.io/org/app/") {
		t.Errorf("a push of ghcr.io/org/app came as\n%s", got)
	}

	root, unknown := t.TempDir(), strings.TrimPrefix(other.URL, "http://")+"/org/app:1"
	mustWrite(t, filepath.Join(root, "tidepool/config.yaml"), "any_upstream: true\n")
	setUp(t, root, "containerd", "--write", "--address", at)
	push(root, unknown)
	if got := pool.take(); got != "" || other.take() == "" {
		t.Errorf("a push to a registry that is not configured came to tidepool:\n%s", got)
	}
	if err := c.fetch(root, unknown); err == nil || pool.take() == "" {
		t.Errorf("%v: a pull from a registry that is not configured did not come to tidepool, which allows all", err)
	}
}

// TestSetupOfOrdinaryUser has somebody who is not root set up podman for himself.
func TestSetupOfOrdinaryUser(t *testing.T) {
	t.Parallel()
	needs(t, "skopeo")
	needsRoot(t)
	registry, _ := app(t, "library/app", 0)
	pool := serve(t, "--upstream", "docker.io=http://"+registry)
	const nobody = 65534
	home, err := os.MkdirTemp("", "tidepool-home-") // which nobody can reach, as he cannot a test's own directory
	must(t, err)
	t.Cleanup(func() { must(t, os.RemoveAll(home)) })
	must(t, os.Chown(home, nobody, nobody))
	built, err := program()
	must(t, err)
	bin := filepath.Join(home, "tidepool")
	must(t, exec.Command("install", "-m", "755", built, bin).Run())
	for _, args := range [][]string{
		{bin, "setup", "podman", "--write", "--address", pool.addr},
		{"skopeo", "--insecure-policy", "copy", "-q", "docker://docker.io/library/app:1", "dir:" + filepath.Join(home, "image")},
		{bin, "setup", "podman", "--undo"},
	} {
		cmd := exec.Command(args[0], args[1:]...)
		cmd.Dir, cmd.Env = home, []string{"PATH=" + os.Getenv("PATH"), "HOME=" + home, "TMPDIR=" + home, "XDG_RUNTIME_DIR=" + home, noAdmin}
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", cmd, err, out)
		}
	}
	if _, err := os.Stat(filepath.Join(home, ".config/containers")); !os.IsNotExist(err) {
		t.Errorf("something of it is still there: %v", err)
	}
}
