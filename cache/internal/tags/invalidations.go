package tags

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/internal/bounded"
)

// invalidations has the tags whose records are out of date, because of a purge or because the registry told another member something
// newer. If an entry is lost, the tag is revalidated when its TTL expires.
type invalidations struct {
	changes atomic.Uint64 // read by every request, before the mutex is locked
	mu      sync.Mutex
	byRef   simplelru.LRUCache[Ref, invalidation]
}

// invalidation is the entry for a tag. Without a tag it applies to all tags of a repository.
type invalidation struct {
	changed time.Time // records from before this time may be out of date
	purged  time.Time // records from up to this time must not be used
}

func newInvalidations() *invalidations {
	byRef, _ := simplelru.NewLRU[Ref, invalidation](bounded.DefaultSize, nil) // fails only for a size below 1
	return &invalidations{byRef: byRef}
}

// of returns the entry for a tag, combined with that of its repository.
func (m *invalidations) of(ref Ref) (own invalidation) {
	if m.changes.Load() == 0 {
		return own
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	own, _ = m.byRef.Get(ref)
	repo, _ := m.byRef.Get(ref.Repository())
	own.purged = system.Later(own.purged, repo.purged)
	return own
}

func (m *invalidations) add(ref Ref, next invalidation) {
	m.mu.Lock()
	defer m.mu.Unlock()
	was, _ := m.byRef.Get(ref)
	m.byRef.Add(ref, invalidation{system.Later(next.changed, was.changed), system.Later(next.purged, was.purged)})
	m.changes.Add(1)
}

// Outdate implements cache.Cache.Outdate.
func (t *Tags) Outdate(tag Ref, d Digest, asOf time.Time) bool {
	req := Request{Ref: tag}
	if polled, ok := t.polled.Peek(req.Key()); ok && polled.Digest != d && polled.AsOf.Before(asOf) {
		t.polled.Remove(req.Key())
	}
	known := t.records.Known(req)
	isOutdated := known.Exists() && known.Digest != d && known.AsOf.Before(asOf)
	if !isOutdated || !t.policy.IsSharedTag(req) {
		return false
	}
	if d.IsZero() && !t.permissions.Access.IsConfirmed(req.At(known.Digest)) {
		t.records.Forget(req) // it may be of a push, which must neither return in an outage nor be kept as deleted upstream
	}
	t.invalidations.add(tag, invalidation{changed: t.notAfterNow(asOf)})
	return true
}

// IsOutdated reports whether another member has seen a tag change since its record was confirmed.
func (t *Tags) IsOutdated(tag Ref, confirmed time.Time) bool {
	return confirmed.Before(t.invalidations.of(tag).changed)
}

// Invalidate rejects all records of a tag, or of a repository's tags, that were confirmed up to the time of a purge. Requests that are
// still running and other members may yet deliver some.
func (t *Tags) Invalidate(scope Ref, upTo time.Time) {
	t.invalidations.add(scope, invalidation{purged: upTo})
}
