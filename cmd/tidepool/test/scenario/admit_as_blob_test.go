package scenario

import (
	"net/http"
	"testing"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func TestWithheldManifestIsNotServedAsABlob(t *testing.T) {
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		var images []*origintest.Image
		for seed := range uint64(2) {
			image := o.PutImage(repo, "1", origintest.Spec{Platforms: twoPlatforms, Seed: seed})
			o.PutBlob(repo, image.Top.Content) // some registries have one store for both
			images = append(images, image)
		}
		w := inBubble(t, o, plan{file: scannedConfig(t)})
		expect := func(image *origintest.Image, status int) {
			t.Helper()
			w.head(blobPath(image.Top.Digest)).is(t, status)
			w.get(blobPath(image.Top.Digest)).is(t, status)
		}
		scanned, tagged := images[0], images[1]
		w.scans(scanned)
		expect(scanned, http.StatusForbidden)
		w.get(manifestPath("1")).is(t, http.StatusForbidden)
		expect(tagged, http.StatusForbidden)

		w.admitsDigest(tagged)
		expect(tagged, http.StatusOK)
		w.recall(repo, tagged.Top.Digest.String(), "")
		expect(tagged, http.StatusForbidden)
	})
}
