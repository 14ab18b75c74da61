package cache

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

// Forever is longer than any process runs.
const Forever = time.Duration(math.MaxInt64)

// Aging says how long a tag or a list may be served without asking the source. With the zero value the source is always
// asked, and no stale record is served.
type Aging struct {
	Fresh time.Duration // how long it is served without asking
	Grace time.Duration // how much longer it is served at once, while the source is asked in the background
	Stale time.Duration // how long after Fresh it is served if the source cannot be asked
	Keep  bool          // serve it even if the source says that it was deleted

	// BuildCache applies Fresh also to BuildKit's cache manifests. Otherwise their tags are always revalidated, so that
	// a build finds the cache that was pushed a moment ago.
	BuildCache bool

	// NoFallback keeps a tag from resolving to an earlier image when the registry cannot supply its current one.
	NoFallback bool
}

// defaultFresh is how long a tag is fresh if nothing is configured.
const defaultFresh = 5 * time.Minute

func (c *Cache) aging(ref Ref) Aging {
	a := c.configuredAging(ref)
	if c.inBucket(ref.Registry) && (ref.Kind != KindManifest || c.o.Owns != nil && !c.o.Owns(ref)) {
		a.Fresh, a.Grace = 0, 0 // a client finds what it has just pushed, at each member of the cluster
	}
	if c.byCaller(ref.Registry) {
		a.Keep = false // the caller may have lost its permission, and the registry then also answers "not found"
	}
	return a
}

func (c *Cache) configuredAging(ref Ref) Aging {
	if c.o.Aging == nil {
		return Aging{Fresh: defaultFresh, Stale: Forever}
	}
	return c.o.Aging(ref)
}

// freshness says how a known record of a tag may be used.
type freshness uint8

const (
	unusable             freshness = iota // there is no record, or none that may be served
	staleIfError                          // served only if the source cannot be asked
	staleWhileRevalidate                  // served, while the source is asked in the background
	fresh                                 // served without asking the source
)

// freshnessOf returns the freshness of a record that was confirmed at a time. If the clock was set back, the record
// must not stay fresh for longer.
func (c *Cache) freshnessOf(req Request, at time.Time) freshness {
	rule, age := c.aging(req.Ref), c.o.Now().Sub(at)
	staleFor := age - rule.Fresh // how long it has been stale
	invalid := c.invalidations.of(req.Ref)
	_, pinned := c.pinnedName(req)
	switch {
	case req.Asking && c.inBucket(req.Ref.Registry) && !pinned:
		return unusable // a command may delete the only copy of an image by the answer
	case !invalid.purged.IsZero() && !at.After(invalid.purged) && !pinned:
		return unusable
	case !pinned && (!c.stillValid(req.Ref.Registry, at) || c.resolver.IsOverdue(req.Ref.Registry)), !c.isCallerAllowed(req):
		if staleFor < rule.Stale && c.mayServeTagIfDown(req, at) {
			return staleIfError
		}
		return unusable
	case (age < 0 || staleFor >= 0 || at.Before(invalid.changed)) && !pinned && !c.resolver.MayServeIfDown(req.Ref, at):
		return unusable // the registry has refused it since
	case at.Before(invalid.changed) && age >= 0 && staleFor < rule.Stale:
		return staleIfError
	case age >= 0 && staleFor < 0:
		return fresh
	case age >= 0 && staleFor < rule.Grace:
		return staleWhileRevalidate
	case age < 0 || staleFor < rule.Stale:
		return staleIfError
	default:
		return unusable
	}
}

// invalidations has the tags whose metadata is out of date, because the registry told another member something newer or
// because of a purge. An entry may be lost. Then the tag is revalidated when it is no longer fresh.
type invalidations struct {
	changes atomic.Uint64 // see Cache.changes; read on each request, before the mutex is locked
	mu      sync.Mutex
	byRef   simplelru.LRUCache[Ref, invalidation]
}

// invalidation is the entry for a tag. Without a tag it applies to all tags of a repository.
type invalidation struct {
	changed time.Time // metadata from before this time may be out of date
	purged  time.Time // metadata from up to this time must not be used
}

// maxInvalidations limits the memory that other members can use.
const maxInvalidations = 10_000

func newInvalidations() *invalidations {
	on, _ := simplelru.NewLRU[Ref, invalidation](maxInvalidations, nil) // fails only for a size below 1
	return &invalidations{byRef: on}
}

// of returns the entry for a tag, combined with that of its repository.
func (m *invalidations) of(ref Ref) (h invalidation) {
	if m.changes.Load() == 0 {
		return h
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	h, _ = m.byRef.Get(ref)
	all, _ := m.byRef.Get(ref.Repository())
	h.purged = later(h.purged, all.purged)
	return h
}

// note adds an entry.
func (m *invalidations) note(ref Ref, h invalidation) {
	m.mu.Lock()
	defer m.mu.Unlock()
	was, _ := m.byRef.Get(ref)
	m.byRef.Add(ref, invalidation{later(h.changed, was.changed), later(h.purged, was.purged)})
	m.changes.Add(1)
}

// Outdate records that the registry told another member at a time that a tag has the digest d, or was deleted if d is
// zero. This is only a hint. The next request for the tag asks the source, and uses the known digest only if the source
// cannot be asked. Outdate reports whether the known digest is older and different.
func (c *Cache) Outdate(ref Ref, d Digest, asOf time.Time) bool {
	req := Request{Ref: ref}
	known := c.lookupTag(req)
	if !known.exists() || known.Digest == d || !known.AsOf.Before(asOf) || !c.isShared(req) {
		return false
	}
	c.invalidations.note(ref, invalidation{changed: c.confirmedAt(Answer{AsOf: asOf})})
	return true
}
