package scenario

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/signature"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// unsignedImage returns a server that requires a signature, and its registry with the image "1", which has none.
func unsignedImage(t *testing.T) (*pool, *origintest.Origin, content.Digest) {
	o := origintest.New()
	w := inBubble(t, o, plan{file: "admit: {rules: [{on: 'docker.io/**', signed_by: [{key_file: " + newSigner(t, "a.pub").file + "}]}]}"})
	return w, o, o.PutImage(repo, "1", origintest.Spec{}).Top.Digest
}

// attachLayers lists manifests as the referrers of an image, under the tag for registries without the referrers API.
func attachLayers(o *origintest.Origin, image content.Digest, manifests ...[]byte) {
	var list []desc
	for _, m := range manifests {
		o.PutManifest(repo, "", imageType, origintest.Bytes(m))
		list = append(list, descOf(imageType, m))
	}
	o.PutManifest(repo, "sha256-"+image.Hex(), indexType, origintest.Bytes(indexOf(nil, list...)))
}

// Whoever can attach things to an image must not be able to keep the search for its signature going: CVE-2023-46737, CVE-2023-33957 and
// CVE-2023-33958.
func TestSearchForASignatureEnds(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	for _, c := range []struct{ manifests, layersEach int }{{1100, 0}, {3, 700}} {
		bubble(t, fmt.Sprint(c.manifests, " manifests with ", c.layersEach, " layers"), func(t *testing.T) {
			w, o, image := unsignedImage(t)
			var manifests [][]byte
			for m := range c.manifests {
				layers := []desc{}
				for l := range c.layersEach {
					text := fmt.Append(nil, m, l)
					o.PutBlob(repo, origintest.Bytes(text))
					layers = append(layers, descOf(signature.TypeBundlePrefix, text))
				}
				manifests = append(manifests, manifestOf(desc{"layers": layers, "annotations": desc{"number": fmt.Sprint(m)}}))
			}
			attachLayers(o, image, manifests...)
			w.get(manifestPath("1")).refuses(t, http.StatusForbidden, "UNSUPPORTED")
			if n := o.Count(origintest.Manifest, origintest.GET); n > 1010 {
				t.Errorf("the search requested %d manifests, want at most about 1000", n)
			}
			if n := o.Count(origintest.Blob, origintest.GET); n > 2000 {
				t.Errorf("the search requested %d layers, want at most 2000", n)
			}
		})
	}
}

// Signatures that are too large are not downloaded. If their manifest lies about their size, only the first one is (CVE-2024-29902).
func TestHugeSignaturesAreNotDownloaded(t *testing.T) {
	testenv.Slow(t)
	const size = 5 << 20
	for claimedSize, want := range map[int]int{size: 0, 1000: 1} {
		bubble(t, fmt.Sprint("they claim ", claimedSize, " bytes"), func(t *testing.T) {
			w, o, image := unsignedImage(t)
			var manifests [][]byte
			for seed := range uint64(3) {
				huge := o.PutBlob(repo, origintest.Synthetic(seed, size))
				layer := desc{"mediaType": signature.TypeBundlePrefix, "digest": huge.Digest(), "size": claimedSize}
				manifests = append(manifests, manifestOf(desc{"layers": []desc{layer}}))
			}
			attachLayers(o, image, manifests...)
			w.get(manifestPath("1")).refuses(t, http.StatusForbidden, "UNSUPPORTED")
			w.settled()
			if got := o.Count(origintest.Blob, origintest.GET); got != want {
				t.Errorf("%d of them were requested, want %d", got, want)
			}
		})
	}
}
