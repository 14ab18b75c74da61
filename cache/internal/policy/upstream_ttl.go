package policy

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// upstreamTTLs has the TTLs that central caches have reported for tags. It tracks only the registries that have ever reported one below
// DefaultFresh, so other servers pay nothing. There, a tag that it does not know, as after a restart, is revalidated once to find out.
type upstreamTTLs struct {
	mu         sync.Mutex // for changes of registries
	registries atomic.Pointer[[]string]
	byTag      simplelru.LRUCache[Ref, time.Duration]
}

func (u *upstreamTTLs) tracks(registry string) bool {
	all := u.registries.Load()
	return all != nil && slices.Contains(*all, registry)
}

func (u *upstreamTTLs) of(tag Ref) time.Duration {
	if tag.Tag == "" || !u.tracks(tag.Registry) {
		return content.NoTTL
	}
	ttl, _ := u.byTag.Get(tag)
	return ttl
}

// UpstreamTTL returns the TTL that a tag's central cache has, or content.NoTTL.
func (p *Policy) UpstreamTTL(tag Ref) time.Duration { return p.upstreamTTLs.of(tag) }

// RecordUpstreamTTL records what a response has said about a tag. It reports whether that is the first short TTL of its registry.
func (p *Policy) RecordUpstreamTTL(tag Ref, ttl time.Duration) (isFirst bool) {
	u := &p.upstreamTTLs
	isTracked := u.tracks(tag.Registry)
	if !isTracked && ttl >= DefaultFresh {
		return false
	}
	u.byTag.Add(tag, ttl)
	return !isTracked
}

// TrackUpstreamTTLs adds registries that report short TTLs, and returns all of them.
func (p *Policy) TrackUpstreamTTLs(registries ...string) []string {
	u := &p.upstreamTTLs
	u.mu.Lock()
	defer u.mu.Unlock()
	if before := u.registries.Load(); before != nil {
		registries = append(registries, *before...)
	}
	all := slices.Compact(slices.Sorted(slices.Values(registries)))
	u.registries.Store(&all)
	return all
}
