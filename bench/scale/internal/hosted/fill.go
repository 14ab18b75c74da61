package hosted

import (
	"cmp"
	"context"
	"fmt"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/bench/scale/internal/prefill"
	"github.com/tidepool-oci/tidepool/cache/content"
)

const (
	registry = "apps.test"
	// signedImages is how many images have a signature that refers to them.
	signedImages = 100
)

// repoOf returns the repository of the n-th tag, when the tags are spread over a number of repositories.
func repoOf(n, repositories int) string { return fmt.Sprintf("team/app%06d", n%repositories) }

func tag(n int) string { return fmt.Sprintf("v%06d", n) }

// blobsOf returns the configuration and the layers of the n-th image. All images share a layer.
func blobsOf(n int) [][]byte {
	return [][]byte{fmt.Appendf(nil, `{"image": %d}`, n), []byte("a layer of all images"), fmt.Appendf(nil, "the layer of image %d", n)}
}

// image returns the n-th image, or with a subject, its signature.
func (s *server) image(n int, subject *rig.Descriptor) rig.Image {
	var blobs []rig.Descriptor
	for _, blob := range blobsOf(n) {
		blobs = append(blobs, rig.Describe(blob))
	}
	return rig.NewImage(s.repo(n), tag(n), blobs, subject)
}

// fill writes the images directly to the store, without syncing. Pushing them over HTTP would take ten times as long.
func (s *server) fill(ctx context.Context) error {
	c, err := prefill.Open(ctx, s.Data)
	if err != nil {
		return err
	}
	for n := 0; n < s.Tags && err == nil; n++ {
		img := s.image(n, nil)
		ref := content.Ref{Registry: registry, Repo: img.Repo, Kind: content.KindManifest, Tag: img.Reference}
		err = prefill.Push(ctx, c, ref, img.Manifest, blobsOf(n)...)
		if err == nil && n < signedImages {
			signature := s.image(n, new(rig.Describe(img.Manifest))).Manifest
			ref.Tag = ""
			ref.Digest = content.Sum(signature)
			err = prefill.Push(ctx, c, ref, signature, blobsOf(n)...)
		}
	}
	return cmp.Or(err, c.Close())
}
