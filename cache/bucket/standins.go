package bucket

import (
	"context"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/hosted"
	"github.com/tidepool-oci/tidepool/cache/internal/manifest"
)

// mayStandIn reports whether clients may get an earlier image of a tag, because its current one is recalled. Each server that shares the
// bucket falls back to the newest image that it has seen itself, so any that is not recalled may be in use.
func (b *Bucket) mayStandIn(ctx context.Context, current content.Ref, earlier content.Digest, local hosted.Local) (bool, error) {
	isRecalled := func(image content.Ref) (bool, error) {
		recalled, err := local.IsRecalled(image, func() (*manifest.Document, error) { return b.knownManifest(ctx, image) })
		return recalled, unlessMissing(err)
	}
	if current.Digest.IsZero() || local == nil { // a listing passes no Local
		return false, nil
	}
	if recalled, err := isRecalled(current); !recalled || err != nil {
		return false, err
	}
	recalled, err := isRecalled(current.At(earlier))
	return !recalled, err
}
