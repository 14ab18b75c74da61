package e2e

import (
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestWebUIWithBucket browses, rolls back and deletes images that another server has pushed to the same bucket.
func TestWebUIWithBucket(t *testing.T) {
	testenv.NeedsLong(t)
	t.Parallel()
	storage, b := newStorage(t), tab{t, browser(t)}
	pusher := &uiSite{tidepool: serve(t, "--hosted", hosted, "--config", storage.conf)}
	viewer := &uiSite{tidepool: serve(t, "--hosted", hosted, "--config", storage.conf)}
	old, img := origintest.Build(origintest.Spec{}), origintest.Build(origintest.Spec{Seed: 1, Platforms: []string{"linux/amd64", "linux/arm64"}})
	pusher.push("team/api", "1", old)
	pusher.push("team/api", "1", img)
	pusher.push("team/api", "2", img)
	pusher.push("team/api", "", origintest.BuildArtifact(img.Top.Descriptor, "application/spdx+json", origintest.Bytes([]byte("the packages"))))

	b.open("http://" + viewer.admin + "/")
	b.goTo("#/images", "apps.test/team/api", "Pushed")
	b.goTo("#/tags/apps.test/team/api", "linux/amd64, linux/arm64", "1–3", "Formerly 1")
	b.goTo("#/image/apps.test/team/api:1", img.Top.Digest.String(), "origintest layer 0", "Complete")
	b.press("SBOM")
	b.sees("pre", "the packages")
	b.confirm("Roll back", "", "now points to")
	b.sees(".copyable", old.Top.Digest.String())
	b.confirm("Delete", "", "was deleted")
	b.sees("main", "1–1")
	viewer.serves(hosted+"/team/api", "1", "")
	viewer.serves(hosted+"/team/api", old.Top.Digest.String(), "") // an image goes with its last tag
	viewer.serves(hosted+"/team/api", "2", img.Top.Digest.String())

	storage.Kill()
	b.goTo("#/tags?search=api", "the bucket did not respond")
}
