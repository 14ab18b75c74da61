package bucket

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/manifest"
)

// mergedIndex says that an index which was pushed by digest stays only as long as the tagged indexes that have all of its entries. See
// merged.go in package hosted for the reason.
type mergedIndex struct {
	index content.Digest
	into  []content.Digest
}

// findMerges also applies them to r. A push would need a listing for each platform to find them, while here they cost no request.
func (c *cleaner) findMerges(ctx context.Context, r *contents) (merges []mergedIndex, err error) {
	for _, d := range r.usedBy["-"] {
		entries := r.usedBy[useBy(d)]
		pushed, exists := r.manifests[d]
		if len(entries) == 0 || !exists {
			continue
		}
		var into []content.Digest
		for _, use := range r.uses[entries[0]] {
			other := indexIn(use)
			o, exists := r.manifests[other]
			if exists && other != d && !o.Since.Before(pushed.Since) && len(r.tagsOf(other)) > 0 {
				into = append(into, other)
			}
		}
		if len(into) == 0 {
			continue
		}
		doc, err := c.manifest(ctx, r.At(d), c.Patience)
		if errors.Is(err, content.ErrNotFound) {
			continue
		}
		if err != nil {
			return nil, err
		}
		into = slices.DeleteFunc(into, func(other content.Digest) bool {
			return slices.ContainsFunc(doc.Children, func(k manifest.Child) bool { return !slices.Contains(r.usedBy[useBy(other)], k.Digest) })
		})
		if len(into) > 0 && doc.Subject().IsZero() {
			merges = append(merges, mergedIndex{d, into})
		}
	}
	for _, m := range merges {
		r.uses[m.index] = slices.DeleteFunc(r.uses[m.index], func(use string) bool { return use == "-" })
		for _, other := range m.into {
			r.addUse(m.index, useBy(other))
		}
	}
	return merges, nil
}

func (c *cleaner) storeMerge(ctx context.Context, repo content.Ref, m mergedIndex) error {
	uses := c.repo(repo).uses(m.index)
	for _, other := range m.into {
		if err := c.write(ctx, uses+useBy(other), nil, Writing{}); err != nil {
			return err
		}
	}
	return c.delete(ctx, uses+"-")
}

// findPulledMerges finds the merged indexes that were pulled after the push of an index that has taken them over. They count as earlier images
// of its tags, whose rules decide how long they outlive it. It returns the keys that record this, and applies them to r.
func (c *cleaner) findPulledMerges(ctx context.Context, r *contents) (keys []string, err error) {
	for d, pull := range r.read {
		if !r.isIndex(d) {
			continue
		}
		for _, use := range r.uses[d] {
			other := indexIn(use)
			if o, exists := r.manifests[other]; !exists || !pull.Since.After(o.Since) {
				continue
			}
			entries, err := c.childrenOf(ctx, r.At(other))
			if unlessMissing(err) != nil {
				return nil, err
			}
			for _, tag := range r.tagsOf(other) {
				if !slices.Contains(entries, d) && !slices.Contains(r.uses[d], tag) {
					keys = append(keys, c.repo(r.Ref).uses(d)+tag)
					r.addUse(d, tag)
				}
			}
		}
	}
	return keys, nil
}

// isPulledMerge reports whether an unused index was merged into one that is gone, and was pulled after that merge.
func (r *contents) isPulledMerge(d content.Digest) bool {
	pull, isPulled := r.read[d]
	joined, wasMerged := r.joined[d] // the deletion of an index removes these keys only from its own entries
	return isPulled && wasMerged && r.isIndex(d) && (pull.Since.After(joined) || len(r.tagsOf(d)) > 0)
}

func (r *contents) isIndex(d content.Digest) bool { return len(r.usedBy[useBy(d)]) > 0 }

// indexIn returns the index that a use names, or zero.
func indexIn(use string) (index content.Digest) {
	if name, isIndex := strings.CutPrefix(use, "-"); isIndex {
		index, _ = digestOf(name)
	}
	return index
}
