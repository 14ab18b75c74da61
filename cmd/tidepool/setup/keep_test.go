package setup

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/deploy"
)

const readsOurs = "version = 3\n[plugins.'io.containerd.cri.v1.images'.registry]\nconfig_path = '/etc/containerd/certs.d'\n"

// Written is said to be of use only where containerd reads it.
func TestUnread(t *testing.T) {
	const old, older = "version = 2\n[plugins.'io.containerd.grpc.v1.cri'.registry]\n", "[plugins.cri.registry]\n"
	for what, c := range map[string]struct {
		files map[string]string
		why   string // "": it is read
	}{
		"containerd 2":        {map[string]string{"config.toml": readsOurs}, ""},
		"containerd 1":        {map[string]string{"config.toml": old + "config_path = \"/etc/containerd/certs.d/\"\n"}, ""},
		"an old one":          {map[string]string{"config.toml": older + "config_path = \"/etc/containerd/certs.d\"\n"}, ""},
		"no file":             {nil, `under version = 2 and [plugins."io.containerd.grpc.v1.cri".registry]`},
		"nothing said":        {map[string]string{"config.toml": "version = 3\n"}, `under [plugins."io.containerd.cri.v1.images".registry]`},
		"nothing said to 1":   {map[string]string{"config.toml": "version = 2\n"}, `under [plugins."io.containerd.grpc.v1.cri".registry]`},
		"said in a comment":   {map[string]string{"config.toml": "# " + strings.ReplaceAll(readsOurs, "\n", "\n# ")}, "set config_path ="},
		"by the old name":     {map[string]string{"config.toml": strings.Replace(old, "2", "3", 1) + "config_path = '/etc/containerd/certs.d'\n"}, "set config_path ="},
		"mirrors":             {map[string]string{"config.toml": old + "[plugins.'io.containerd.grpc.v1.cri'.registry.mirrors.'docker.io']\nendpoint = ['https://a']\n"}, "with its own mirrors"},
		"the default of 2.2":  {map[string]string{"config.toml": strings.Replace(readsOurs, "certs.d'", "certs.d:/etc/docker/certs.d'", 1)}, "several directories"},
		"several, of the old": {map[string]string{"config.toml": strings.Replace(readsOurs, "certs.d'", "certs.d:/etc/docker/certs.d'", 1) + "[plugins.'io.containerd.cri.v1.images']\nuse_local_image_pull = true\n"}, ""},
		"several, on EKS":     {map[string]string{"config.toml": strings.Replace(readsOurs, "certs.d'", "certs.d:/etc/docker/certs.d'", 1) + "[plugins.'io.containerd.cri.v1.images']\ndiscard_unpacked_layers = true\n"}, ""},
		"another directory":   {map[string]string{"config.toml": strings.Replace(readsOurs, "/etc/", "/opt/", 1)}, "but /opt/containerd/certs.d"},
		"an import":           {map[string]string{"config.toml": "version = 3\nimports = ['conf.d/*.toml']\n", "conf.d/a.toml": readsOurs}, ""},
		"an import round":     {map[string]string{"config.toml": "version = 3\nimports = ['/etc/containerd/config.toml', '/nowhere/*.toml']\n"}, "set config_path ="},
		"no TOML":             {map[string]string{"config.toml": "version: 3\n"}, "cannot read"},
	} {
		t.Run(what, func(t *testing.T) {
			root := t.TempDir()
			for name, text := range c.files {
				put(t, root, "etc/containerd/"+name, text)
			}
			d, err := Write(root, "containerd", server)
			if err != nil {
				t.Fatal(err)
			}
			warning, instruction := c.why, ""
			if c.files == nil { // as in kind's recipe, where the nodes have the configuration
				warning, instruction = "", c.why
			}
			if got := strings.Join(d.Others, "\n"); (got == "") != (warning == "") || !strings.Contains(got, warning) {
				t.Errorf("said is %q, want %q", got, warning)
			}
			if (d.Next == "") != (warning != "") || !strings.Contains(d.Next, instruction) {
				t.Errorf("next is %q, want %q in it, and none after a warning", d.Next, instruction)
			}
			problems, err := Check(root, "containerd")
			if got := strings.Join(problems, "\n"); err != nil || (got == "") != (c.why == "") || !strings.Contains(got, c.why) {
				t.Errorf("checked, it is %q, %v; want %q", got, err, c.why)
			}
		})
	}
}

// In a container, the machine's directory may be in two places: where it is, and where it is written to.
func TestDirectoryInTwoPlaces(t *testing.T) {
	root := t.TempDir()
	k3s := t.TempDir() // the host's /var/lib/k3s, which this test must not touch even if Write follows the link out of root
	put(t, root, filepath.Join(k3s, "containerd/config.toml"), strings.Replace(readsOurs, "/etc/", k3s+"/", 1))
	if err := os.MkdirAll(filepath.Join(root, "etc"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(filepath.Join(k3s, "containerd"), filepath.Join(root, "etc/containerd")); err != nil {
		t.Fatal(err)
	}
	if d, err := Write(root, "containerd", server); err != nil || len(d.Others) > 0 {
		t.Errorf("%v, %v", d, err)
	}
}

// keeping is a Keep that runs.
type keeping struct {
	stop   func()
	ended  chan error
	done   []Done
	warned [][]string
}

func keep(t *testing.T, root string, to deploy.Server) *keeping {
	ctx, stop := context.WithCancel(t.Context())
	k := &keeping{stop: stop, ended: make(chan error, 1)}
	go func() {
		k.ended <- Keep(ctx, root, "containerd", to, func(d Done) { k.done = append(k.done, d) }, func(p []string) { k.warned = append(k.warned, p) })
	}()
	synctest.Wait()
	return k
}

func (k *keeping) end(t *testing.T) {
	t.Helper()
	k.stop()
	if err := <-k.ended; err != nil {
		t.Error(err)
	}
}

// The files are there while somebody keeps them, also while one process takes the place of another.
func TestKeep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		root := t.TempDir()
		put(t, root, "etc/containerd/config.toml", readsOurs)
		before := tree(t, root)
		first := keep(t, root, server)
		second := keep(t, root, deploy.Server{Address: "other:1"})
		first.end(t)
		if problems, err := Check(root, "containerd"); err != nil || len(problems) > 0 {
			t.Errorf("the one that went has taken along what the next has written: %v, %v", problems, err)
		}
		name := filepath.Join(root, fileOf("containerd"))
		if err := os.Remove(name); err != nil {
			t.Fatal(err)
		}
		synctest.Sleep(checkEvery + time.Second)
		if b, err := os.ReadFile(name); err != nil || !strings.Contains(string(b), "other:1") {
			t.Errorf("a file that vanished is not written again: %v", err)
		}
		mine, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		put(t, root, fileOf("containerd"), "# changed\n")
		synctest.Sleep(3 * checkEvery)
		if b, _ := os.ReadFile(name); string(b) != "# changed\n" || len(second.warned) != 1 || !strings.Contains(second.warned[0][0], "no longer points to other:1") {
			t.Errorf("what others changed is %q, and this is said: %q", b, second.warned)
		}
		put(t, root, fileOf("containerd"), string(mine))
		second.end(t)
		equal(t, "ended", tree(t, root), before)
	})
}

// A readiness probe may run while Write has installed only the CA certificate, and a failed Write leaves the same state.
func TestCertificateAloneIsNoInstallation(t *testing.T) {
	root := t.TempDir()
	put(t, root, "etc/containerd/config.toml", readsOurs)
	put(t, root, "etc/containerd/certs.d/mirror.test:5000/ca.crt", "a certificate\n")
	to := deploy.Server{Address: "https://mirror.test:5000", Registries: []string{"docker.io"}}
	c, err := find(root, "containerd")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.write(target{deploy.CAFile("containerd", to), own{text: "another certificate\n"}}, to.Address); err != nil {
		t.Fatal(err)
	}
	if problems, err := Check(root, "containerd"); !errors.Is(err, ErrNotInstalled) {
		t.Errorf("with only the certificate: got %q and %v, want ErrNotInstalled", problems, err)
	}
	if _, err := Write(root, "containerd", to); err != nil {
		t.Fatal(err)
	}
	if problems, err := Check(root, "containerd"); err != nil || len(problems) > 0 {
		t.Errorf("with all files: got %q and %v, want no problem", problems, err)
	}
}

func TestFilesThatAreStillNeededOutliveTheirKeeper(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		root := t.TempDir()
		put(t, root, "etc/containerd/config.toml", readsOurs)
		before := tree(t, root)
		ctx, evict := context.WithCancelCause(t.Context())
		evict(ErrStillNeeded)
		if err := Keep(ctx, root, "containerd", server, func(Done) {}, nil); err != nil {
			t.Fatal(err)
		}
		if problems, err := Check(root, "containerd"); err != nil || len(problems) > 0 {
			t.Errorf("want the node to stay configured, got %v, %v", problems, err)
		}
		keep(t, root, server).end(t)
		equal(t, "after the next keeper has ended", tree(t, root), before)
	})
}
