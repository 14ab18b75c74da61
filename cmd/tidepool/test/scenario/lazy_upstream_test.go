package scenario

import (
	"net/http"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func TestLayersOfAnUpstreamThatNeedsAManifestRequestFirst(t *testing.T) {
	inFleets(t, fleetSetup{}, func(t *testing.T, f *fleet) {
		image := origintest.Build(origintest.Spec{Layers: []origintest.Layer{{Size: 100, Form: origintest.Raw}, {Size: 200, Form: origintest.Raw}}})
		f.hub.Put(repo, "1", image)
		w := f.members[0]
		w.get(digestPath(image.Top.Digest)).is(t, http.StatusOK)
		for _, blob := range image.Blobs {
			f.hub.Delete(repo, blob.Digest)
		}
		heads := func() int { return f.hub.Count(origintest.Manifest, origintest.HEAD) }
		f.hub.Forget()
		for range 3 {
			w.get(blobPath(image.Blobs[0].Digest)).is(t, http.StatusNotFound)
			time.Sleep(time.Second)
		}
		if n := heads(); n == 0 || n > min(2, len(f.members)) {
			t.Errorf("a layer that stays missing took %d requests for its manifest, want one from each member on the way", n)
		}

		time.Sleep(time.Minute)
		f.hub.Forget()
		f.hub.When(origintest.Manifest).Delay(time.Second) // while it fetches the image
		go func() {
			if f.hub.Await(t.Context(), 1, origintest.Manifest) == nil {
				f.hub.Put(repo, "1", image)
			}
		}()
		f.allGet("after the upstream has dropped the layers", repo, image.Top.Digest.String(), image)
	})
}
