package containerd

import (
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestSecondMember pulls while the first member is gone, by the files of a node of Kubernetes: the second one serves, and what
// is waited for the first is far from the 30 s that containerd waits by itself for each layer.
func TestSecondMember(t *testing.T) {
	o := origintest.New()
	img := o.PutImage(appName(0), "1", origintest.Spec{Layers: []origintest.Layer{{Size: 1 << 10}, {Size: 2 << 10}}})
	p := serve(t, "--upstream", "docker.io="+origintest.Serve(t, o).URL)
	gone := strings.TrimPrefix(origintest.Silent(t), "http://")
	for what, args := range map[string][]string{"alone": nil, "with fallback": {"--fallback"}} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			c := newClient(t, p, p.setup(t, append(args, "--address", gone, "--second-address", p.Listen)...))
			c.gone = gone
			began := time.Now()
			top, err := c.pull(t.Context(), ref(0))
			if err != nil || top.Digest.String() != img.Top.Digest.String() {
				t.Fatalf("%v, %v: want %s", top.Digest, err, img.Top.Digest)
			}
			// If only one of them waited by itself, that alone would take 30 s, and the others eight.
			if took := time.Since(began); took < time.Second || took > 37*time.Second {
				t.Errorf("it took %v, and each of five requests waits 2 s for a member that is gone", took)
			}
			if n := c.registry.conns.Load(); n > 0 {
				t.Errorf("the registry itself was connected to %d times", n)
			}
		})
	}
}

// TestSameAddressAgain has a load balancer asked again that led to a member which is gone.
func TestSameAddressAgain(t *testing.T) {
	o := origintest.New()
	o.PutImage(appName(0), "1", origintest.Spec{Layers: []origintest.Layer{{Size: 1 << 10}}})
	p := serve(t, "--upstream", "docker.io="+origintest.Serve(t, o).URL)
	for what, args := range map[string][]string{"alone": nil, "with fallback": {"--fallback"}, "for all registries": {"--any-upstream", "--registry", "ghcr.io"}} {
		t.Run(what, func(t *testing.T) {
			c := newClient(t, p, p.setup(t, append(args, "--second-address", p.Listen)...))
			c.refuse.Store(1)
			_, err := c.pull(t.Context(), ref(0))
			must(t, err)
			if n := c.registry.conns.Load(); n > 0 || c.refuse.Load() != 0 {
				t.Errorf("the registry itself was connected to %d times; %d connections were yet to be refused", n, c.refuse.Load())
			}
			if _, err := c.pull(t.Context(), "docker.io/library/missing:1"); err == nil || !strings.Contains(err.Error(), "not found") {
				t.Errorf("an image that nobody has: %v", err)
			}
		})
	}
}
