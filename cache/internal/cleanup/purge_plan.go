package cleanup

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/catalog"
	"github.com/tidepool-oci/tidepool/cache/internal/disk"
	"github.com/tidepool-oci/tidepool/cache/internal/permission"
)

// purge is the plan of a purge.
type purge struct {
	now     time.Time
	dry     bool
	targets []*target

	from     map[Ref][]*target // by the repository and digest of the content that they may delete
	going    map[Digest]bool   // the content to delete, and whether the purge was called with its digest
	tagKeys  map[string]bool   // keys of tag records
	vanished map[Ref]bool      // the tags that were deleted upstream, and are purged

	dropped  map[Ref]bool   // in a dry run: the pins that would go before
	unpinned map[Digest]int // how many of them have some content

	confirmations []permission.Confirmation // the access records that may be deleted
	// unconfirmed has, by registry, the content of completely purged repositories that the registry has confirmed in no other.
	unconfirmed map[string]map[Digest]bool
}

// target is a part of a purge, within one repository.
type target struct {
	Scope
	done *Purged // content that several targets share counts in the first one

	isScope      bool // its names are purged; otherwise only the content that was added
	isPushed     bool // see Gone
	sparesCached bool // it removes only what a push has brought: see isCached

	found []Digest // all content that may be deleted
	has   map[Digest]bool
}

// isWhole reports whether the complete repository is purged.
func (t *target) isWhole() bool { return t.isScope && t.Ref == t.Ref.Repository() }

func (c *Cleaner) plan(dry bool) *purge {
	return &purge{
		now: c.policy.Now(), dry: dry, from: map[Ref][]*target{}, going: map[Digest]bool{}, tagKeys: map[string]bool{}, vanished: map[Ref]bool{},
		dropped: map[Ref]bool{}, unpinned: map[Digest]int{}, unconfirmed: map[string]map[Digest]bool{},
	}
}

func (p *purge) target(scope Scope, done *Purged) *target {
	t := &target{Scope: scope, done: done, has: map[Digest]bool{}}
	p.targets = append(p.targets, t)
	return t
}

func (p *purge) add(t *target, digests ...Digest) {
	for _, d := range digests {
		if t.has[d] {
			continue
		}
		t.has[d] = true
		t.found = append(t.found, d)
		at := t.Ref.Repository().At(d)
		p.from[at] = append(p.from[at], t)
		if _, isKnown := p.going[d]; !isKnown {
			p.going[d] = false
		}
	}
}

func (p *purge) addName(t *target, key string) {
	if !p.tagKeys[key] {
		p.tagKeys[key] = true
		t.done.Names++
	}
}

func (p *purge) goes(d Digest) bool {
	_, goes := p.going[d]
	return goes
}

// targetsOf returns the targets that may delete some content from its repository.
func (p *purge) targetsOf(ref Ref) []*target { return p.from[ref.Repository().At(ref.Digest)] }

// covers reports whether a record is too old to survive the purge. One from the future has the time of another member's clock.
func (p *purge) covers(t *target, at time.Time) bool {
	return !at.After(t.UpTo) || at.After(p.now.Add(time.Second))
}

// execute decides what to delete, and deletes it.
func (c *Cleaner) execute(ctx context.Context, p *purge) error {
	if len(p.going) > 0 {
		c.keepTagged(p)
		c.keepVanished(p)
		c.keepAccessible(p)
		c.keepContained(p)
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	if !p.dry {
		c.forgetNames(p)
		for registry, unconfirmed := range p.unconfirmed {
			c.forgetProofs(registry, unconfirmed)
		}
	}
	isCounted := map[Digest]bool{}
	for _, t := range p.targets {
		for _, d := range t.found {
			if !p.goes(d) {
				continue
			}
			t.done.Digests = append(t.done.Digests, d)
			if n, stored := c.sizeOf(d); stored && !isCounted[d] {
				isCounted[d] = true
				t.done.Objects++
				t.done.Bytes += n
			}
			if !p.dry {
				c.discard(t.Ref.Registry, d)
			}
		}
	}
	return nil
}

// keepTagged keeps content that other tags stand for, and pinned content.
func (c *Cleaner) keepTagged(p *purge) {
	c.metadata.Each(catalog.TagPrefix, func(key string, value []byte) {
		if n, ok := catalog.DecodeTag(value); ok && !p.tagKeys[key] {
			c.keep(p, n.Digest, false)
		}
	})
	for d := range p.going {
		if c.disk.Pins(d) > p.unpinned[d] {
			c.keep(p, d, true)
		}
	}
}

// keep keeps d and what it contains. If the purge was called with this digest, it does so only if always is true.
func (c *Cleaner) keep(p *purge, d Digest, always bool) {
	if named, goes := p.going[d]; !goes || named && !always {
		return
	}
	delete(p.going, d)
	for _, child := range c.catalog.Children(d) {
		c.keep(p, child, false)
	}
}

// keepAccessible keeps content that other repositories have, and content that a purged repository was found to have after the time of the
// purge. It also finds the permissions to delete.
func (c *Cleaner) keepAccessible(p *purge) {
	c.access.Each(Ref{}, func(x permission.Confirmation) bool {
		own := p.targetsOf(x.Ref)
		if slices.ContainsFunc(own, func(t *target) bool { return p.covers(t, x.At) && !(t.sparesCached && c.isCached(x.Ref)) }) {
			p.confirmations = append(p.confirmations, x)
			return true
		}
		c.keep(p, x.Ref.Digest, len(own) > 0)
		delete(p.unconfirmed[x.Ref.Registry], x.Ref.Digest)
		return true
	})
}

// keepContained keeps the children of stored manifests that stay.
func (c *Cleaner) keepContained(p *purge) {
	for d := range p.going {
		for parent := range c.catalog.Parents(d) {
			if !p.goes(parent) && c.store.Holds(parent) {
				c.keep(p, d, false)
				break
			}
		}
	}
}

// forgetNames deletes the metadata of the tags, and the permissions for the deleted content.
func (c *Cleaner) forgetNames(p *purge) {
	scopes := map[Ref]time.Time{}
	for _, t := range p.targets {
		if !t.isScope {
			continue
		}
		if t.UpTo.After(scopes[t.Ref]) {
			scopes[t.Ref] = t.UpTo
		}
		c.fetcher.ForgetMissing(t.Ref)
		c.access.EndEpoch(t.Ref)
		if t.Ref.Digest.IsZero() {
			c.tags.Invalidate(t.Ref, t.UpTo)
		}
	}
	c.callers.Saved.Purge(scopes)
	for key := range p.tagKeys {
		c.metadata.MakeRoom()
		c.metadata.Put(key, nil)
	}
	for _, x := range p.confirmations {
		ends := func(t *target) bool {
			return p.covers(t, x.At) && (t.isWhole() || t.isPushed && x.Ref.Kind == content.KindManifest)
		}
		if p.goes(x.Ref.Digest) || slices.ContainsFunc(p.targetsOf(x.Ref), ends) {
			c.metadata.MakeRoom()
			c.access.Delete(x)
		} else {
			delete(p.unconfirmed[x.Ref.Registry], x.Ref.Digest)
		}
	}
}

// forgetProofs ends the registry's proofs that only purged repositories have supported. If the bytes stay, as pushed ones do, a proof would
// keep them available under any name in an outage.
func (c *Cleaner) forgetProofs(registry string, unconfirmed map[Digest]bool) {
	isStillProven := func(image Digest) bool { return !unconfirmed[image] && c.access.IsProven(registry, image) }
	mayBePushed := func(Ref) bool { return c.policy.Clustered() } // a member has records of tags that only other members know to be pushed
	for _, d := range c.PartsOfCachedTags(registry, slices.Collect(maps.Keys(unconfirmed)), mayBePushed) {
		delete(unconfirmed, d)
	}
	for d := range unconfirmed {
		if !slices.ContainsFunc(c.catalog.ParentsOf(d), isStillProven) {
			c.access.ForgetProof(registry, d)
		}
	}
}

// sizeOf returns the size of content on disk or in memory.
func (c *Cleaner) sizeOf(d Digest) (bytes int64, stored bool) {
	if c.disk.Holds(d) {
		return c.disk.SizeOf(disk.Key{Digest: d}), true
	}
	if doc, inMemory := c.store.Memory.Get(d); inMemory {
		return doc.Size, true
	}
	return 0, false
}

// discard deletes content from memory and disk.
func (c *Cleaner) discard(registry string, d Digest) {
	c.catalog.ForgetParts(d)
	c.access.ForgetProof(registry, d)
	c.store.RemoveDeltas(d, registry)
	c.disk.Remove(disk.Key{Digest: d, Partial: disk.RegistryMark(registry)})
	c.store.Memory.Drop(d)
	c.disk.Remove(disk.Key{Digest: d})
}
