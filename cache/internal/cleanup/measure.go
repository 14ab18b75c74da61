package cleanup

import (
	"cmp"
	"context"

	"github.com/tidepool-oci/tidepool/cache/internal/catalog"
	"github.com/tidepool-oci/tidepool/cache/internal/hosted"
)

// MeasureUnused returns how many bytes DropUnused would free if some pins of pushed content were gone.
func (c *Cleaner) MeasureUnused(ctx context.Context, gone []hosted.Pin) (int64, error) {
	p, done := c.plan(true), new(Purged)
	targets := map[Ref]*target{}
	for _, x := range gone {
		repo := x.Ref.Repository()
		if targets[repo] == nil {
			targets[repo] = p.target(Scope{Ref: repo, UpTo: p.now}, done)
			targets[repo].sparesCached = true
		}
		if x.Ref.Tag != "" {
			p.addName(targets[repo], catalog.TagKey(Request{Ref: x.Ref}))
		}
		for _, d := range x.Digests() {
			p.unpinned[d]++
		}
		p.add(targets[repo], append(x.Digests(), cmp.Or(x.Ref.Digest, x.Manifest()))...)
	}
	purged, err := c.drop(ctx, p, done)
	return purged.Bytes, err
}
