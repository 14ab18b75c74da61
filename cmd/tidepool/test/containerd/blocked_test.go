package containerd

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestRecallIsNotBypassed pins that the resolver stops at status 300, with the hosts.toml of the Helm chart.
func TestRecallIsNotBypassed(t *testing.T) {
	o := origintest.New()
	digest := o.PutImage(appName(0), "1", origintest.Spec{}).Top.Digest.String()
	p := serve(t, "--upstream", "docker.io="+origintest.Serve(t, o).URL)
	byDigest := "docker.io/" + appName(0) + "@" + digest
	if out, err := exec.Command(p.Binary, "recall", byDigest, "--because", "GHSA-1", "--yes", "--server", p.Admin).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	c := newClient(t, p, p.setup(t, "--second-address", p.Listen, "--fallback"))
	for _, name := range []string{ref(0), byDigest} {
		if _, err := c.pull(t.Context(), name); err == nil || !strings.Contains(err.Error(), "300 recalled: GHSA-1") {
			t.Errorf("%s: got %v, want the reason of the recall", name, err)
		}
	}
	if n := c.registry.conns.Load(); n > 0 {
		t.Errorf("%d connections to the registry, want none", n)
	}
	c.refuse.Store(1 << 20)
	if _, err := c.pull(t.Context(), ref(0)); c.registry.conns.Load() == 0 {
		t.Errorf("%v: want a fallback to the registry while tidepool is down", err)
	}
}

func TestRecallOfAPlatformIsNotBypassedWithACustomUserAgent(t *testing.T) {
	o := origintest.New()
	image := o.PutImage(appName(0), "1", origintest.Spec{Platforms: []string{"linux/amd64", "linux/arm64"}})
	p := serve(t, "--upstream", "docker.io="+origintest.Serve(t, o).URL)
	dir := p.setup(t, "--fallback")
	file := filepath.Join(dir, "docker.io", "hosts.toml")
	hosts, err := os.ReadFile(file)
	must(t, err)
	must(t, os.WriteFile(file, append(hosts, "  header = {User-Agent = \"acme-node/1\"}\n"...), 0o600))
	_, err = newClient(t, p, dir).pull(t.Context(), ref(0))
	must(t, err)

	platform := "docker.io/" + appName(0) + "@" + image.Variants[0].Manifest.Digest.String()
	if out, err := exec.Command(p.Binary, "recall", platform, "--because", "GHSA-1", "--yes", "--server", p.Admin).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	c := newClient(t, p, dir)
	if _, err := c.pull(t.Context(), ref(0)); err == nil || !strings.Contains(err.Error(), "300 recalled: GHSA-1") {
		t.Errorf("got %v, want the reason of the recall", err)
	}
	if n := c.registry.conns.Load(); n > 0 {
		t.Errorf("%d connections to the registry, want none", n)
	}
}
