package bucket

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/hosted"
	"github.com/tidepool-oci/tidepool/cache/internal/manifest"
)

// plan is what garbage collection is about to do in one repository. Making it changes nothing in the bucket, so it also serves previews.
type plan struct {
	*contents
	merges  []mergedIndex
	newUses []string // new keys, see findPulledMerges
	oldTags []oldTag // expired, including those whose rule has dry_run
	kept    []hosted.KeptTag
	mark    map[content.Digest]string // manifests that have become unused, with the content of their records
	unmark  []content.Digest          // manifests that are used again
	revive  []content.Digest          // manifests that count as replaced instead of deleted from now on
	expired []content.Digest          // manifests
	records []leftover                // those that are old enough, of blobs and deleted manifests
}

// leftover is an object below unused/ whose manifest does not exist.
type leftover struct {
	key        string
	of         content.Digest
	isManifest bool
	layers     []content.Digest // which the repository may no longer need
}

func (c *cleaner) makePlan(ctx context.Context, r *contents) (p *plan, err error) {
	p = &plan{contents: r, mark: map[content.Digest]string{}}
	if p.merges, err = c.findMerges(ctx, r); err != nil {
		return nil, err
	}
	if p.newUses, err = c.findPulledMerges(ctx, r); err != nil {
		return nil, err
	}
	if p.oldTags, p.kept, err = c.expiredTags(ctx, r); err != nil {
		return nil, err
	}
	if err := c.findUnused(ctx, p); err != nil {
		return nil, err
	}
	p.records, err = c.findRecords(ctx, r, func(o Object) bool { return c.isOld(o, c.local.UnusedFor(whyUnused(o))) })
	return p, err
}

// findUnused finds the manifests that nothing has used for long enough, and those whose records are out of date.
func (c *cleaner) findUnused(ctx context.Context, p *plan) error {
	if err := c.readTags(ctx, p.contents, p.movedTags()); err != nil {
		return err
	}
	var marked []content.Digest
	for _, d := range slices.SortedFunc(maps.Keys(p.manifests), compareDigests) {
		used, why, err := c.isUsed(ctx, p.contents, d)
		if err != nil {
			return err
		}
		switch record, hasRecord := p.unused[d]; {
		case used && hasRecord:
			p.unmark = append(p.unmark, d)
		case !used && !hasRecord:
			p.mark[d] = why
		case !used && isOfUntagged(record) && p.isPulledMerge(d):
			p.revive = append(p.revive, d)
		case !used:
			marked = append(marked, d)
		}
	}
	err := each(ctx, len(marked), func(ctx context.Context, i int) error { // a term may depend on the manifest, which takes a request
		if !c.hasExpired(ctx, p.contents, marked[i], p.unused[marked[i]]) {
			marked[i] = content.Digest{}
		}
		return nil
	})
	p.expired = slices.DeleteFunc(marked, content.Digest.IsZero)
	return err
}

func compareDigests(a, b content.Digest) int {
	x, y := a.Head(), b.Head()
	return cmp.Or(bytes.Compare(x[:], y[:]), strings.Compare(a.Algorithm(), b.Algorithm()))
}

// findRecords reads the records of blobs and deleted manifests for which isDue returns true.
func (c *cleaner) findRecords(ctx context.Context, r *contents, isDue func(Object) bool) (all []leftover, err error) {
	for d, o := range r.unused {
		if _, exists := r.manifests[d]; !exists && isDue(o) {
			all = append(all, leftover{key: o.Key, of: d, isManifest: isOfDeletedManifest(o), layers: []content.Digest{d}})
		}
	}
	err = each(ctx, len(all), func(ctx context.Context, i int) error {
		if !all[i].isManifest {
			return nil
		}
		data, _, err := c.read(ctx, all[i].key, c.Patience)
		if err != nil {
			all[i].key = "" // another server may have cleaned up
			return unlessMissing(err)
		}
		doc, err := manifest.Parse(content.KindManifest, data)
		all[i].layers = blobsOf(&doc)
		return err
	})
	return slices.DeleteFunc(all, func(x leftover) bool { return x.key == "" }), err
}
