package cache

import (
	"slices"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/bounded"
	"github.com/tidepool-oci/tidepool/cache/internal/catalog"
	"github.com/tidepool-oci/tidepool/cache/internal/disk"
	"github.com/tidepool-oci/tidepool/cache/internal/permission"
	"github.com/tidepool-oci/tidepool/cache/internal/store"
)

// Retention says what keeps content stored. If several apply, the greatest one counts.
type Retention uint8

// The retentions.
const (
	RetainedCached   Retention = iota // nothing: it may be evicted
	RetainedUploaded                  // it waits for the manifest of its push
	RetainedDeleted
	RetainedReplaced
	RetainedPinned
	RetainedPushed
	RetainedHeld
)

var retentions = []string{"cached", "uploaded", "deleted", "replaced", "pinned", "pushed", "held"}

func (r Retention) String() string { return retentions[r] }

// IsProtected reports whether the content is neither evicted nor about to be collected.
func (r Retention) IsProtected() bool { return r >= RetainedReplaced }

// MarshalText implements encoding.TextMarshaler.
func (r Retention) MarshalText() ([]byte, error) { return []byte(r.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler. What only another version knows counts as cached.
func (r *Retention) UnmarshalText(text []byte) error {
	*r = Retention(max(0, slices.Index(retentions, string(text))))
	return nil
}

// RetentionOf returns the retention that a pin gives.
func RetentionOf(p Pin) Retention {
	switch {
	case p.Owner == HeldOwner:
		return RetainedHeld
	case p.IsPushed():
		return RetainedPushed
	case !p.IsUnused():
		return RetainedPinned
	case p.Unused == Waiting:
		return RetainedUploaded
	case p.Unused == Deleted:
		return RetainedDeleted
	}
	return RetainedReplaced
}

// DiskUsage says which repositories fill a disk. For example, two images of 50 MB that share a base of 30 MB have 20 MB of their own and
// 30 MB shared each, and the disk has 40 MB of own content and 30 MB of shared content.
type DiskUsage struct {
	Repositories map[string]*RepositoryUsage // by REGISTRY/REPOSITORY

	Own    int64 // content that only one repository has
	Shared int64 // content that several have, counted once
	Other  int64 // the rest of Stats.DiskBytes, such as unfinished downloads and deltas
}

// RepositoryUsage is one repository's part of a DiskUsage.
type RepositoryUsage struct {
	Own, Shared int64
	ByRetention map[Retention]int64 // both of these
}

// usageCounter builds a DiskUsage. It has the first repository of each object, and nil once a second one has it.
type usageCounter struct {
	DiskUsage
	onlyIn map[Digest]*RepositoryUsage
}

// add must be called only once for each repository and digest.
func (u *usageCounter) add(repo Ref, d Digest, size int64, r Retention) {
	name := repo.Registry + "/" + repo.Repo
	usage := u.Repositories[name]
	if usage == nil {
		usage = &RepositoryUsage{ByRetention: map[Retention]int64{}}
		u.Repositories[name] = usage
	}
	usage.ByRetention[r] += size
	first, isKnown := u.onlyIn[d]
	if !isKnown {
		u.onlyIn[d] = usage
		usage.Own += size
		u.Own += size
		return
	}
	usage.Shared += size
	if first != nil {
		u.onlyIn[d] = nil
		first.Own, first.Shared = first.Own-size, first.Shared+size
		u.Own, u.Shared = u.Own-size, u.Shared+size
	}
}

// DiskUsage returns the bytes that each repository has on this disk, including images without a tag. Content counts once in each repository
// that has it, or has a stored manifest that contains it: a client does not request a layer that it got with another image. What only a
// client's own credentials gave access to is in no repository. The sizes come from the metadata alone, so they also cover the layers whose
// manifests are at another member.
func (c *Cache) DiskUsage() DiskUsage {
	type object struct {
		repo   Ref
		digest Digest
	}
	u := usageCounter{Repositories: map[string]*RepositoryUsage{}, onlyIn: map[Digest]*RepositoryUsage{}}
	add := func(o object, r Retention) {
		if size := c.disk.Index.SizeOf(disk.Key{Digest: o.digest}); size > 0 && o.repo.Registry != content.ListsRegistry {
			u.add(o.repo, o.digest, size, r)
		}
	}
	pinned := map[object]Retention{}
	for _, p := range c.Pins() {
		for _, part := range p.Parts {
			o := object{part.Ref.Repository(), part.Digest}
			pinned[o] = max(pinned[o], RetentionOf(p))
		}
	}
	for o, r := range pinned {
		add(o, r)
	}
	seen := map[bounded.Fingerprint]bool{}
	var addCached func(repo Ref, d Digest, isManifest bool)
	addCached = func(repo Ref, d Digest, isManifest bool) {
		key := bounded.FingerprintOf(repo.At(d))
		if seen[key] {
			return
		}
		seen[key] = true
		if o := (object{repo, d}); pinned[o] == RetainedCached {
			add(o, RetainedCached)
		}
		if isManifest && c.store.Holds(d) {
			for child, kind := range c.catalog.ChildKinds(d) {
				addCached(repo, child, kind == KindManifest)
			}
		}
	}
	c.permissions.Access.Each(Ref{}, func(x permission.Confirmation) bool {
		if store.IsContent(x.Ref) && x.IsShared() {
			addCached(x.Ref.Repository(), x.Ref.Digest, x.Ref.Kind == KindManifest)
		}
		return true
	})
	c.catalog.EachTag(Ref{}, func(tag Ref, n catalog.Tag) { // a tag keeps its image from a purge even without a confirmation
		if !c.policy.Hosted(tag.Registry) {
			addCached(tag.Repository(), n.Digest, true)
		}
	})
	u.Other = max(0, c.disk.Index.Sums().Used-u.Own-u.Shared) // content may have been evicted meanwhile
	return u.DiskUsage
}
