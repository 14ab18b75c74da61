package hosted

import (
	"context"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/keyed"
)

// These interfaces extend released ones, which cannot gain methods. Other programs' implementations may lack them, but ours must not.

// Lists is a Local that knows the lists of images in use. Without it, retention would delete listed images.
type Lists interface {
	IsListed(name content.Ref) bool
}

// BucketProgress is the result of a Bucket's optional method Wiring.
type BucketProgress interface {
	// Silence returns for how long the bucket has left all requests unanswered.
	Silence() time.Duration
	// Lag returns a channel that is closed when the upload of a blob has ended, and how many of its bytes have surely arrived. The channel is
	// nil unless the bucket works, but may keep the blob's manifest waiting for more than a minute.
	Lag(blob content.Digest) (arrived int64, done <-chan struct{})
}

// BlockingClaims are Claims that know when a missing member may have a newer version of a repository.
type BlockingClaims interface {
	Blocked(repo content.Ref) error
}

// DistributedStore is a warmer's store whose content may be stored elsewhere, such as on other members of a cluster.
type DistributedStore interface {
	// Lacking returns the refs whose content is known to be stored nowhere.
	Lacking(ctx context.Context, refs []content.Ref) []content.Ref
}

var _ keyed.Lined[removal] = removal{}
