package bundle

import (
	"context"
	"errors"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// Recall says that an image is harmful, or that this was taken back. Of several for one digest the latest counts.
type Recall struct {
	Image   string    `json:"image"` // with its digest
	Because string    `json:"because,omitempty"`
	At      time.Time `json:"at"`
	Undone  bool      `json:"undone,omitempty"`
}

// Digest returns the digest of the image; zero if it is not named by one.
func (r Recall) Digest() content.Digest {
	ref, err := parseName(r.Image)
	if err != nil {
		return content.Digest{}
	}
	return ref.Digest
}

// markRecalled finds out whether the registry refuses an image because it is recalled, or a platform of it. Its blobs then seem to be
// missing there.
func (im *Importer) markRecalled(ctx context.Context, name content.Ref, r *Result) {
	why := r.Err
	for n := 0; n < len(r.Manifests) && !errors.Is(why, content.ErrRecalled); n++ {
		_, why = im.To.Resolve(ctx, name.At(r.Manifests[n].Digest), content.Whole)
	}
	if errors.Is(why, content.ErrRecalled) {
		r.Err, r.Recalled, r.Incomplete, r.Lacks = why, true, false, nil
	}
}
