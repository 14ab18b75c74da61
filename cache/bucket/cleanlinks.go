package bucket

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// deleteStaleLinks deletes the keys below uses/ and referrers/ that belong to no manifest. A push writes them before its manifest, and a
// deletion removes them after it, so an interruption of either leaves some.
func (c *cleaner) deleteStaleLinks(ctx context.Context, r *contents) error {
	keys, stale := c.repo(r.Ref), map[content.Digest][]string{}
	addUnlessExists := func(owner content.Digest, key string) {
		if _, exists := r.manifests[owner]; !exists {
			stale[owner] = append(stale[owner], key)
		}
	}
	for d, uses := range r.uses {
		for _, use := range uses {
			addUnlessExists(d, keys.uses(d)+use)
		}
	}
	for subject, referrers := range r.referrers {
		for _, d := range referrers {
			addUnlessExists(d, keys.referrers(subject)+text(d))
		}
	}
	owners := slices.SortedFunc(maps.Keys(stale), compareDigests)
	return c.inBatches(ctx, r.Ref, owners, func(ctx context.Context, owners []content.Digest) error {
		return each(ctx, len(owners), func(ctx context.Context, i int) error {
			if _, err := c.stat(ctx, keys.manifest(owners[i])); !errors.Is(err, content.ErrNotFound) {
				return err // it was pushed after the listing
			}
			its := stale[owners[i]]
			return each(ctx, len(its), func(ctx context.Context, k int) error { return c.delete(ctx, its[k]) })
		})
	})
}
