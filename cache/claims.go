package cache

import (
	"context"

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

// awaitClaim returns when this member knows what the cluster has under the requested name. If it cannot know that, only what cannot
// have changed is served, unconfirmed: digests and immutable tags.
func (c *Cache) awaitClaim(ctx context.Context, req Request) (confirmed bool, err error) {
	switch ref := req.Ref; {
	case c.o.Claims == nil || req.HeldOnly || req.Keep && !isForClient(req) || c.inBucket(ref.Registry):
	case !c.isHosted(ref.Registry):
		if ref.Kind != KindBlob {
			c.o.Claims.Learn(ctx, ref.Repository())
		}
	default:
		err = c.o.Claims.Await(ctx, ref.Repository())
		if err != nil && ctx.Err() == nil && c.hasUnchangeable(ref) {
			return false, nil
		}
	}
	return err == nil, err
}

// hasUnchangeable reports whether ref is a digest or an immutable tag that was pushed.
func (c *Cache) hasUnchangeable(ref Ref) bool {
	if ref.Mutable() {
		return ref.Kind == KindManifest && c.hosted.IsPushed(ref) && c.hosted.IsImmutable(ref)
	}
	return c.hosted.Has(ref)
}
