package cache

import (
	"slices"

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

// RepositorySizes returns the bytes that each repository has on this disk, by REGISTRY/REPOSITORY and retention, including images without a
// tag. Content counts once in each repository that has it. What only a client's own credentials gave access to is left out. It reads no
// manifests, so it also covers the layers whose manifests are at another member.
func (c *Cache) RepositorySizes() map[string]map[Retention]int64 {
	type object struct {
		repo   Ref
		digest Digest
	}
	sizes := map[string]map[Retention]int64{}
	add := func(o object, r Retention) {
		if size := c.disk.Index.SizeOf(disk.Key{Digest: o.digest}); size > 0 {
			name := o.repo.Registry + "/" + o.repo.Repo
			if sizes[name] == nil {
				sizes[name] = map[Retention]int64{}
			}
			sizes[name][r] += size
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
	var last object // the records of an object are adjacent
	c.permissions.Access.Each(Ref{}, func(x permission.Confirmation) bool {
		o := object{x.Ref.Repository(), x.Ref.Digest}
		isCounted := pinned[o] != RetainedCached || o == last
		if !isCounted && store.IsContent(x.Ref) && x.IsShared() {
			last = o
			add(o, RetainedCached)
		}
		return true
	})
	return sizes
}
