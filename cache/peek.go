package cache

import (
	"cmp"
	"io"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/internal/catalog"
	"github.com/tidepool-oci/tidepool/cache/internal/permission"
)

// The methods in this file look at the store without using it. They send no request, count no hit, and do not affect what is evicted.

// Peek returns a stored manifest, list of referrers or blob of ref's repository. A tag or a list resolves to its last known digest, however
// old that is, and even if it is withheld; only if that is not stored does a tag resolve to its stand-in.
// Content is cut off after limit bytes; Desc.Size is its full size. The error is
// ErrNotHeld if the content is not stored, is not known to belong to the repository, or was fetched with a client's own credentials.
func (c *Cache) Peek(ref Ref, limit int64) (Desc, []byte, error) {
	req := Request{Ref: ref}
	if ref.Kind == KindReferrers {
		list, err := c.tags.PeekReferrers(ref)
		if err != nil {
			return Desc{}, nil, err
		}
		return list.Desc, list.Doc.Data, nil
	}
	if ref.Tag != "" {
		req = req.At(c.resolver.LastNamed(ref))
		if !c.HoldsIn(req.Ref) {
			req = req.At(cmp.Or(c.admission.StandIn(ref), req.Ref.Digest))
		}
	}
	if !c.permissions.MayInspect(req.Ref) {
		return Desc{}, nil, ErrNotHeld
	}
	doc, file, _ := c.store.Peek(ref.Kind, req.Ref.Digest)
	switch {
	case doc != nil:
		return doc.Desc, doc.Data[:min(doc.Size, limit)], nil
	case file == nil:
		return Desc{}, nil, ErrNotHeld
	}
	data := make([]byte, min(file.Size, limit))
	_, err := io.ReadFull(file, data)
	return Desc{Digest: req.Ref.Digest, Size: file.Size}, data, cmp.Or(err, file.Close())
}

// HoldsIn reports whether a digest is stored, and known to belong to its repository.
func (c *Cache) HoldsIn(ref Ref) bool {
	return c.store.Holds(ref.Digest) && c.permissions.MayInspect(ref)
}

// HoldsFor reports whether a blob is stored, and its registry is known to have it. A copy from another registry is not served in an outage.
func (c *Cache) HoldsFor(blob Ref) bool {
	return c.store.Holds(blob.Digest) && (c.permissions.Access.IsProven(blob.Registry, blob.Digest) || c.permissions.MayInspect(blob))
}

// EachImage calls fn for every known tag, and then for the stored images that only a digest names. A tag with a stand-in has that one's
// digest, and its own image counts as untagged. Unlike Images it measures nothing and makes no dry runs, so Whole, Platforms, Bytes,
// Missing, Reason and Err are not set, and a tag's manifest may not be stored.
func (c *Cache) EachImage(fn func(Image)) {
	pinned, pulled := map[Ref]*Image{}, c.catalog.AllPulled()
	c.hosted.Each(func(p Pin, d Digest) {
		if p.Ref.Tag == "" && !c.store.Holds(p.Subject) || p.Ref.Tag != "" && !p.IsUnused() { // signatures belong to their images
			pinned[p.Ref] = pinned[p.Ref].with(p, d)
		}
	})
	tagged := map[Ref]bool{}
	keptBy := map[Ref]string{} // for stand-ins and withheld images, the tag that matters more than other former ones
	report := func(tag Image) {
		if standIn := c.admission.StandIn(tag.Ref); !standIn.IsZero() {
			if own := tag.Ref.At(tag.Digest); tag.Pushed || c.policy.InBucket(own.Registry) {
				pinned[own] = &Image{Ref: own, Digest: own.Digest, Pinned: true, Pushed: true, Retention: RetainedPushed}
			}
			keptBy[tag.Ref.At(tag.Digest)], keptBy[tag.Ref.At(standIn)] = tag.Ref.Tag, tag.Ref.Tag
			tag.Digest = standIn
		}
		c.findPinned(&tag)
		tagged[tag.Ref.At(tag.Digest)] = true
		tag.Pulled = pulled[tag.Ref.String()]
		fn(tag)
	}
	c.catalog.EachTag(Ref{}, func(tag Ref, n catalog.Tag) {
		if i := pinned[tag]; i != nil {
			i.Digest = c.resolver.LastNamed(tag)
		} else if c.permissions.IsListable(tag, n.AsOf) {
			report(Image{Ref: tag, Digest: n.Digest})
		}
	})
	for name, i := range pinned {
		if name.Tag != "" {
			report(*i)
			delete(pinned, name)
		}
	}
	c.eachUntagged(pinned, tagged, func(i Image) {
		i.FormerTag = cmp.Or(keptBy[i.Ref], i.FormerTag)
		fn(i)
	})
}

// eachUntagged calls fn for the images that are pinned or pushed by digest, and for the stored ones that are neither tagged nor a part of
// another image. It adds to images.
func (c *Cache) eachUntagged(images map[Ref]*Image, tagged map[Ref]bool, fn func(Image)) {
	c.permissions.Access.EachManifest(Ref{}, func(x permission.Confirmation) bool {
		// Another member may have only a platform of an image, and does not know its tags.
		if !tagged[x.Ref] && images[x.Ref] == nil && c.policy.IsHomeOf(x.Ref) && c.permissions.IsListable(x.Ref, x.At) {
			images[x.Ref] = &Image{Ref: x.Ref, Digest: x.Ref.Digest}
		}
		return true
	})
	c.catalog.EachHistory(func(tag Ref, versions []catalog.Version) {
		for _, v := range versions {
			if i := images[tag.At(v.Digest)]; i != nil {
				i.FormerTag = tag.Tag
			}
		}
	})
	for ref, i := range images { // a history has only the latest versions
		if p, ok := c.hosted.Unused(ref); ok && p.FormerTags != "" {
			i.FormerTag = p.FormerTags[strings.LastIndexByte(p.FormerTags, ' ')+1:]
		}
	}
	isPart := func(i *Image) bool {
		if slices.ContainsFunc(c.catalog.ParentsOf(i.Digest), func(index Digest) bool { return c.HoldsIn(i.Ref.At(index)) }) {
			return true
		}
		if i.FormerTag != "" || i.Pushed { // reading the manifest is the expensive part
			return false
		}
		doc := c.store.PeekManifest(i.Digest)
		return doc == nil || !doc.Subject().IsZero() // a cached signature is no image, even if its own is gone
	}
	for ref, i := range images {
		if !i.Pinned && (tagged[ref] || isPart(i)) || !c.HoldsIn(ref) {
			continue
		}
		if _, isNeeded := c.hosted.LastNeeded(ref); isNeeded && !i.Pinned { // its tag was pinned before it moved
			i.Pinned, i.Retention = true, RetainedPinned
			for _, p := range c.hosted.Holds(ref) {
				if p.Ref.Tag != "" && RetentionOf(p) == RetainedPinned && (i.PinnedAs == Ref{} || i.PinnedAs == p.Ref) {
					i.PinnedAs, i.Owners = p.Ref, append(i.Owners, p.Owner)
				}
			}
		}
		fn(*i)
	}
}

// PushedRegistries returns the registries that have pushed or imported content, sorted.
func (c *Cache) PushedRegistries() []string { return c.hosted.Registries() }
