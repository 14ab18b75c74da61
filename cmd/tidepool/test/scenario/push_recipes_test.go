package scenario

import (
	"testing"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestRecipesForPushesWithoutARegistryName follows the advice in docs/ci.md and docs/hosting.md.
func TestRecipesForPushesWithoutARegistryName(t *testing.T) {
	for name, c := range map[string]struct{ file, host, ns string }{
		"kind": {`upstreams: {"localhost:5000": {type: hosted}}` + "\n" + `hosts: {"localhost:5000": "localhost:5000"}`,
			"localhost:5000", "localhost:5000"},
		"a vendor's script": {"upstreams: {docker.io: {push: true}}\nhosts: {registry.corp: docker.io}", "registry.corp:5000", "docker.io"},
	} {
		bubble(t, name, func(t *testing.T) {
			w := inBubble(t, origintest.New(), plan{file: "access: {open: true}\n" + c.file})
			image := origintest.Build(origintest.Spec{})
			for _, blob := range image.Blobs {
				w.send("POST", "/v2/team/app/blobs/uploads/?digest="+blob.Digest.String(), blob.Content.Bytes(), "Host", c.host).is(t, 201)
			}
			w.send("PUT", "/v2/team/app/manifests/1", image.Top.Content.Bytes(), "Host", c.host, "Content-Type", image.Top.MediaType).is(t, 201)
			w.has("team/app/manifests/1?ns="+c.ns, image.Top.Content.Bytes())
		})
	}
}
