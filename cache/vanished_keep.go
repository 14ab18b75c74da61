package cache

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/disk"
)

// VanishedTag is a tag that its registry has deleted.
type VanishedTag struct {
	VanishedRecord
	State VanishedState
	Until time.Time // when it is forgotten; zero: not while it is pinned

	Served bool // clients get it by its tag; only Vanished says that
}

// VanishedState says whether the image of a vanished tag is safe from eviction.
type VanishedState string

// The states.
const (
	VanishedPinned    VanishedState = "pinned"
	VanishedKept      VanishedState = "kept"      // it was pulled lately
	VanishedEvictable VanishedState = "evictable" // it was not, or those that were pulled later take all the room
)

const (
	// vanishedShare is the part of the disk budget that kept images may take: a quarter.
	vanishedShare = 4
	// pinnedEvery is how often a record may change between pinned and not. Two members may both take themselves for the owner.
	pinnedEvery = time.Minute
)

// Vanished returns the vanished tags of which a copy is stored, the one that was pulled last first.
func (c *Cache) Vanished() (all []VanishedTag) {
	c.updateVanished()
	for tag, x := range c.vanished.view.Load().tags {
		if x.IsCopy() && c.Recalled(tag.At(x.Digest)) == nil {
			rule := c.aging(tag)
			x.Served = x.Pinned || (rule.Keep || rule.Fresh == Forever) && c.stillValid(tag.Registry, x.Confirmed)
			all = append(all, x)
		}
	}
	content.SortBy(all, func(a, b VanishedTag) int { return byLastPull(a.VanishedRecord, b.VanishedRecord) })
	return all
}

func byLastPull(a, b VanishedRecord) int {
	return cmp.Or(b.Pull.At.Compare(a.Pull.At), strings.Compare(a.Key(), b.Key()))
}

// followVanished acts on what other members record, and saves the records and the last pulls, until ctx ends.
func (c *Cache) followVanished(ctx context.Context) {
	for {
		changed, isLast := c.vanished.list.Changed(), ctx.Err() != nil
		c.savePulls()
		c.updateVanished()
		if err := c.vanished.list.Save(); err != nil {
			c.log.Error("cannot save which images their registries have deleted: after a restart, they may be evicted", zap.Error(err))
		}
		if isLast {
			return
		}
		select {
		case <-changed:
		case <-time.After(time.Hour):
		case <-ctx.Done():
		case <-c.pulls.waiting:
			select {
			case <-time.After(pullsSaved):
			case <-changed:
			case <-ctx.Done():
			}
		}
	}
}

// updateVanished adds to the records what this member knows, and keeps their content.
func (c *Cache) updateVanished() {
	if c.vanished.list.Len() == 0 {
		return
	}
	var updates []VanishedRecord
	for _, r := range c.vanished.list.All() {
		if !r.Ended {
			updates = append(updates, c.withOwnFacts(r))
		}
	}
	_, _ = c.vanished.list.Merge(updates...) // the list has checked them
	c.pinVanished()
}

// withOwnFacts returns a record with the parts that this member stores, its last pull here, and whether it is pinned.
func (c *Cache) withOwnFacts(r VanishedRecord) VanishedRecord {
	req, now := Request{Ref: r.Ref()}, c.o.Now().UTC()
	if c.isPushed(req) {
		return r.End()
	}
	stored := r.Stored
	r.Stored = slices.DeleteFunc(r.Parts(), func(d Digest) bool { return !slices.Contains(stored, d) && !c.Holds(d) })
	r.Pull = r.Pull.Later(c.lastPull(req.Ref))
	if _, pinned := c.pinnedName(req); pinned != r.Pinned && c.isOwner(req.Ref) && now.Sub(r.PinnedAt) >= pinnedEvery {
		r.Pinned, r.PinnedAt = pinned, now
	}
	return r
}

// pinVanished forgets old records, and keeps the images of the others from being evicted as far as there is room.
func (c *Cache) pinVanished() {
	v := c.vanished
	v.mu.Lock()
	defer v.mu.Unlock()
	period, now := c.vanishedPeriod(), c.o.Now()
	isOld := func(r VanishedRecord) bool { return period == 0 || !r.Pinned && now.After(r.Until(period)) }
	records := v.list.All()
	content.SortBy(records, byLastPull)
	next := &vanishedView{tags: map[Ref]VanishedTag{}, tagsOf: map[Digest][]Ref{}}
	room := roomForImages{c.disk, c.disk.Sums().Budget / vanishedShare, map[Digest]bool{}}
	for _, r := range records {
		if isOld(r) {
			v.list.ForgetIf(r.Key(), isOld)
		}
		if isOld(r) || r.Ended {
			continue
		}
		x, parts := VanishedTag{VanishedRecord: r, State: VanishedEvictable, Until: r.Until(period)}, r.Parts()
		if r.Pinned {
			x.State, x.Until = VanishedPinned, time.Time{}
		} else if r.WasInUse(period) && room.take(parts) {
			x.State, next.pinned = VanishedKept, append(next.pinned, parts...)
		}
		next.tags[r.Ref()] = x
		for _, d := range parts {
			next.tagsOf[d] = append(next.tagsOf[d], r.Ref())
		}
	}
	was := v.view.Swap(next)
	v.changes.Add(1)
	if !slices.Equal(was.pinned, next.pinned) {
		c.disk.Pin(next.pinned)
		c.disk.Unpin(was.pinned)
	}
}

// roomForImages counts the bytes that images take on the disk, and layers that they share once.
type roomForImages struct {
	disk    *disk.Store
	free    int64
	counted map[Digest]bool
}

// take reports whether there is room for an image, and counts it then.
func (r *roomForImages) take(parts []Digest) bool {
	var size int64
	for _, d := range parts {
		if !r.counted[d] {
			size += r.disk.SizeOf(disk.Key{Digest: d})
		}
	}
	if size > r.free {
		return false
	}
	r.free -= size
	for _, d := range parts {
		r.counted[d] = true
	}
	return true
}

// keptObjects returns the stored parts of the images that are kept.
func (c *Cache) keptObjects() (all []disk.Object) {
	seen := map[Digest]bool{}
	for _, d := range c.vanished.view.Load().pinned {
		if !seen[d] && c.Holds(d) {
			all = append(all, disk.Object{Digest: d, Size: c.disk.SizeOf(disk.Key{Digest: d}), Keeping: disk.Kept})
		}
		seen[d] = true
	}
	return all
}
