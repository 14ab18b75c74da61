package bucket

import (
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/hosted"
)

// Wiring returns what package cache needs from a Bucket beyond its API. Other programs must not use it: the result is exempt from the
// compatibility promise, and may be anything in a later release.
func (b *Bucket) Wiring() any { return wiring{b} }

type wiring struct{ b *Bucket }

var _ hosted.BucketProgress = wiring{}

// Silence implements hosted.BucketProgress.
func (w wiring) Silence() time.Duration {
	w.b.mu.Lock()
	defer w.b.mu.Unlock()
	if w.b.pending == 0 && w.b.state.Err == nil {
		return 0
	}
	return time.Since(w.b.quietSince)
}

// Lag implements hosted.BucketProgress.
func (w wiring) Lag(blob content.Digest) (arrived int64, done <-chan struct{}) { return w.b.lag(blob) }
