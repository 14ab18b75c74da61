package cache

import (
	"cmp"
	"io"

	"github.com/tidepool-oci/tidepool/cache/internal/catalog"
)

// The methods in this file look at the store without using it. They send no request, count no hit, and do not affect what is evicted.

// Peek returns a stored manifest, list of referrers or blob of ref's repository. A tag or a list resolves to its last known digest, however
// old that is, and regardless of recalls and admit rules. Content is cut off after limit bytes; Desc.Size is its full size. The error is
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

// EachTag calls fn for every known tag, in no particular order. Unlike Images it reads no manifests, so it sets only Ref, Digest, Pinned,
// Pushed and Pulled, and the manifest may not be stored.
func (c *Cache) EachTag(fn func(Image)) {
	type pinned struct {
		digest   Digest
		isPushed bool
	}
	pins, pulled := map[[3]string]pinned{}, c.catalog.AllPulled()
	c.hosted.EachTagged(func(tag Ref, owner string, d Digest) {
		key := [3]string{tag.Registry, tag.Repo, tag.Tag}
		if owner != UnusedOwner && !pins[key].isPushed {
			pins[key] = pinned{d, owner == PushOwner}
		}
	})
	c.catalog.EachTag(Ref{}, func(tag Ref, n catalog.Tag) {
		key := [3]string{tag.Registry, tag.Repo, tag.Tag}
		pin, isPinned := pins[key]
		if isPinned {
			delete(pins, key)
			n.Digest = c.resolver.LastNamed(tag)
		} else if !c.permissions.IsListable(tag, n.AsOf) {
			return
		}
		fn(Image{Ref: tag, Digest: n.Digest, Pinned: isPinned, Pushed: pin.isPushed, Pulled: pulled[tag.String()]})
	})
	for key, pin := range pins {
		tag := Ref{Registry: key[0], Repo: key[1], Kind: KindManifest, Tag: key[2]}
		fn(Image{Ref: tag, Digest: pin.digest, Pinned: true, Pushed: pin.isPushed, Pulled: pulled[tag.String()]})
	}
}

// PushedRegistries returns the registries that have pushed or imported content, sorted.
func (c *Cache) PushedRegistries() []string { return c.hosted.Registries() }
