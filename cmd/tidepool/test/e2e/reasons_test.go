package e2e

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// Whoever pulls is shown why it fails, by clients that print no more of a refusal than its status line.
func TestReasonsReachThePuller(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	needs(t, "dockerd", "docker", "containerd", "ctr", "podman", "skopeo")
	needsRoot(t)
	o := origintest.New()
	o.PutImage("library/app", "1", origintest.Spec{})
	o.When(origintest.Repo("library/app")).Status(403)
	pool := serve(t, "--upstream", "docker.io="+origintest.Serve(t, o).URL, "--upstream", "down.test="+origintest.Dead(t), "--forward-proxy")
	c := startContainerd(t, pool.addr).(containerd)
	d := startDockerdBy(t, mustWrite(t, filepath.Join(t.TempDir(), "daemon.json"), "{}"), pool.addr)
	proxied := startDockerdBy(t, mustWrite(t, filepath.Join(t.TempDir(), "daemon.json"), "{}"), pool.addr, "HTTPS_PROXY=http://"+pool.addr, "NO_PROXY=")
	p := newPodman(t, pool.addr).(podman)
	policy := mustWrite(t, filepath.Join(p.dir, "policy.json"), anySignature)
	for _, client := range []struct {
		name string
		pull func(name string) error
	}{
		{"containerd", func(name string) error {
			_, err := try(nil, "ctr", "-a", c.socket, "images", "pull", "--snapshotter", "native", "--plain-http", pool.addr+"/"+name)
			return err
		}},
		{"docker", func(name string) error {
			_, err := try(nil, "docker", "-H", d.host, "pull", "-q", pool.addr+"/"+name)
			return err
		}},
		{"podman", func(name string) error {
			_, err := try(p.env, "podman", append(p.args, "pull", "-q", "--tls-verify=false", "--signature-policy", policy, pool.addr+"/"+name)...)
			return err
		}},
		{"skopeo", func(name string) error {
			_, err := try(nil, "skopeo", "--insecure-policy", "copy", "-q", "--src-tls-verify=false", "docker://"+pool.addr+"/"+name, "dir:"+filepath.Join(t.TempDir(), "copy"))
			return err
		}},
	} {
		for name, reason := range map[string]string{
			"docker.io/library/app:1": "needs authentication",
			"down.test/app:1":         "connection refused",
			"nowhere.test/app:1":      "is not an upstream of this tidepool",
		} {
			if err := client.pull(name); err == nil || !strings.Contains(err.Error(), reason) {
				t.Errorf("%s, %s: %v\nwant %q", client.name, name, err, reason)
			}
		}
	}
	if _, err := try(nil, "docker", "-H", proxied.host, "pull", "-q", "nowhere.test/app:1"); err == nil || !strings.Contains(err.Error(), "is not an upstream of this tidepool") {
		t.Errorf("docker, by tidepool as its proxy: %v", err)
	}
}
