package pins

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
)

// recordIndex lets the cache consult the records for each request of a tag, without decoding or allocating anything.
type recordIndex struct {
	*keeper
	discarded func(cache.Pin) bool
	indexed   atomic.Uint64 // the last change of the list that the maps have

	mu     sync.RWMutex
	byRepo map[content.Ref]map[pinName]cache.Pin // a removed pin has no parts
	names  map[content.Ref]cache.Part            // the tags in operators' pins, including those of signatures
}

var _ cache.PinRecords = (*recordIndex)(nil)

type pinName struct {
	owner string
	name  content.Ref
}

func newRecordIndex(k *keeper, discarded func(cache.Pin) bool) *recordIndex {
	return &recordIndex{keeper: k, discarded: discarded, byRepo: map[content.Ref]map[pinName]cache.Pin{}, names: map[content.Ref]cache.Part{}}
}

// isInForce brings the index up to date, and reports whether it may be consulted. A single server has the files of all its pins, except
// while it recovers them.
func (x *recordIndex) isInForce() bool {
	if x.Cluster == nil && !x.isRecovering.Load() || x.records.Change() == 0 {
		return false
	}
	if x.indexed.Load() != x.records.Change() {
		x.update()
	}
	return true
}

func (x *recordIndex) update() {
	x.mu.Lock()
	defer x.mu.Unlock()
	changed, version := x.records.Since(x.indexed.Load())
	for _, record := range slices.Backward(changed) {
		if p, ok := feature.DecisionOf(record); ok {
			x.put(p)
		}
	}
	x.indexed.Store(version.Change)
}

func (x *recordIndex) put(p cache.Pin) {
	repo, key := p.Ref.Repository(), pinName{p.Owner, p.Ref}
	if x.byRepo[repo] == nil {
		x.byRepo[repo] = map[pinName]cache.Pin{}
	}
	old := x.byRepo[repo][key]
	x.byRepo[repo][key] = p
	if p.Owner != feature.ManualOwner {
		return
	}
	for _, part := range old.Parts {
		delete(x.names, part.Ref)
	}
	pins := []cache.Pin{p}
	if len(old.Parts) > 0 { // another pin may have the same signature tag
		pins = x.pinsIn(repo)
	}
	now := x.Now()
	for _, pin := range pins {
		for _, part := range pin.Parts {
			if part.AsOf.After(now) { // by another member's clock; it must not outrank what the registry says from now on
				part.AsOf = now
			}
			if _, isKnown := x.names[part.Ref]; part.Ref.Tag != "" && (!isKnown || pin.Ref == p.Ref) {
				x.names[part.Ref] = part
			}
		}
	}
}

func (x *recordIndex) pinsIn(repo content.Ref) (pins []cache.Pin) {
	for key, p := range x.byRepo[repo] {
		if key.owner == feature.ManualOwner {
			pins = append(pins, p)
		}
	}
	return pins
}

// Find implements cache.PinRecords.
func (x *recordIndex) Find(owner string, name content.Ref) (p cache.Pin, ok bool) {
	if !x.isInForce() {
		return p, false
	}
	x.mu.RLock()
	p, ok = x.byRepo[name.Repository()][pinName{owner, name}]
	x.mu.RUnlock()
	return p, ok && x.appliesTo(name)
}

// PinnedTag implements cache.PinRecords.
func (x *recordIndex) PinnedTag(name content.Ref) (part cache.Part, ok bool) {
	if !x.isInForce() {
		return part, false
	}
	x.mu.RLock()
	part, ok = x.names[name]
	x.mu.RUnlock()
	return part, ok && x.appliesTo(name)
}

// appliesTo reports whether records can decide about a name. In a hosted registry only pushes do, and with access: caller only the registry.
func (x *recordIndex) appliesTo(name content.Ref) bool {
	l := x.Live()
	return !l.Hosted(name.Registry) && l.Upstream(name.Registry).Callers == 0
}

// Change implements cache.PinRecords.
func (x *recordIndex) Change() uint64 { return x.records.Change() }

// Publish implements cache.PinRecords.
func (x *recordIndex) Publish(ctx context.Context) { x.publish(ctx) }

// Discarded implements cache.PinRecords.
func (x *recordIndex) Discarded(p cache.Pin) { x.discarded(p) }

// hasPart reports whether a manifest or a blob belongs to a recorded pin or rollback.
func (x *recordIndex) hasPart(ref content.Ref) bool {
	if !x.isInForce() {
		return false
	}
	x.mu.RLock()
	defer x.mu.RUnlock()
	for _, p := range x.byRepo[ref.Repository()] {
		if slices.ContainsFunc(p.Parts, func(part cache.Part) bool { return part.Digest == ref.Digest }) {
			return true
		}
	}
	return false
}
