package cache

import (
	"github.com/tidepool-oci/tidepool/cache/internal/hosted"
)

// What the members of a cluster need to agree on pushed content. Package cluster implements Claims.
type (
	Claims  = hosted.Claims
	Change  = hosted.Change
	Replica = hosted.Replica
	Entries = hosted.Entries
	Version = hosted.Version
)

// Replica returns the pushed content of this cache, as the members of a cluster exchange it.
func (c *Cache) Replica() *Replica { return c.hosted.Replica() }

// servesUnclaimed reports whether ref is stored, and is a digest, an immutable tag or an imported one.
func (c *Cache) servesUnclaimed(ref Ref) bool {
	if !ref.Mutable() {
		return c.hosted.Has(ref)
	}
	return ref.Kind == KindManifest && c.hosted.IsPushed(ref) && (c.hosted.IsImmutable(ref) || c.o.Imported != nil && c.o.Imported(ref.Registry))
}

// isBlocked reports whether a tag was imported under the name of a registry that cannot be asked, and missing members may have a newer image.
func (c *Cache) isBlocked(tag Ref) bool {
	if !tag.Mutable() || c.o.Offline == nil || !c.hosted.IsPushed(tag) || !c.o.Offline(tag.Registry) {
		return false
	}
	claims, ok := c.o.Claims.(hosted.BlockingClaims)
	return ok && claims.Blocked(tag.Repository()) != nil
}
