package bucket

import (
	"context"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/hosted"
	"github.com/tidepool-oci/tidepool/cache/internal/manifest"
)

// mayStandIn reports whether clients may get an earlier image of the tag, because its own image is recalled. Each server that shares the
// bucket falls back to the newest image that it has seen itself, so any that is not recalled may be in use.
func (t *tag) mayStandIn(ctx context.Context, earlier content.Digest, local hosted.Local) (bool, error) {
	isRecalled := func(d content.Digest) (bool, error) {
		image := t.name.At(d)
		recalled, err := local.IsRecalled(image, func() (*manifest.Document, error) { return t.knownManifest(ctx, image) })
		return recalled, unlessMissing(err)
	}
	if t.Digest.IsZero() || local == nil { // a listing passes no Local
		return false, nil
	}
	if recalled, err := isRecalled(t.Digest); !recalled || err != nil {
		return false, err
	}
	recalled, err := isRecalled(earlier)
	return !recalled, err
}
