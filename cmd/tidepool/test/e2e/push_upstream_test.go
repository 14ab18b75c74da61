package e2e

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/google/go-containerregistry/pkg/crane"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// Images that are pushed under an upstream's name can be pulled at every member at once, although they share a layer that the upstream
// has in no repository.
func TestPushesUnderAnUpstreamsNameAreAtEveryMember(t *testing.T) {
	testenv.Extended(t)
	needs(t, "crane")
	t.Parallel()
	config := mustWrite(t, filepath.Join(t.TempDir(), "config.yaml"), "upstreams: {docker.io: {push: true}}\n")
	c := gather(t, 3, origintest.Serve(t, origintest.New()).URL, "--config", config)
	p := newPodman(t, c.members[0].addr).(podman)
	policy := mustWrite(t, filepath.Join(p.dir, "policy.json"), anySignature)
	k := &kitchen{t: t, seed: 44 << 32}
	base := k.oci(own(), types.OCILayer, 1, 300<<10)
	for i := range 6 {
		img, err := mutate.AppendLayers(base, k.layer(types.OCILayer, 10<<10))
		must(t, err)
		id, err := img.ConfigName()
		must(t, err)
		name := fmt.Sprintf("/docker.io/corp/app%d:v1", i)
		target := c.members[i%3].addr + name
		archive := filepath.Join(t.TempDir(), "image.tar")
		must(t, crane.Save(img, target, archive))
		if i%2 == 0 {
			run(t, nil, "crane", "push", "--insecure", archive, target)
		} else {
			p.run(t, "load", "-q", "--signature-policy", policy, "-i", archive)
			p.run(t, "push", "-q", "--tls-verify=false", "--signature-policy", policy, target)
			p.run(t, "image", "rm", id.Hex)
		}
		for _, m := range c.members {
			run(t, nil, "crane", "validate", "--insecure", "--remote", m.addr+name)
			p.run(t, "pull", "-q", "--tls-verify=false", "--signature-policy", policy, m.addr+name)
			p.run(t, "image", "rm", id.Hex) // which fails if it has pulled another image
		}
	}
}
