package cache

import (
	"context"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/catalog"
	"github.com/tidepool-oci/tidepool/cache/internal/manifest"
)

// This file connects the cache with package catalog, and prunes the metadata.

// tagRecord is what a tag or a list resolves to.
type tagRecord = catalog.Tag

// TagVersion is an earlier digest of a tag. Since is when the registry first reported it to this cache. The tag may have
// changed before that.
type TagVersion = catalog.Version

func (c *Cache) openCatalog() *catalog.Catalog {
	return catalog.New(c.metadata, c.o.Now, func(d Digest) *manifest.Document {
		if doc, _, _ := c.lookup(Ref{Kind: KindManifest}, d, false); doc != nil {
			return &doc.Document
		}
		return nil
	})
}

// sizeFromManifest returns the size of a blob according to a manifest of the repository. This saves a request to the
// registry.
func (c *Cache) sizeFromManifest(req Request) (size int64, ok bool) {
	return c.catalog.SizeOf(req.Ref.Digest, func(parent Digest) bool { return c.hasAccess(req.For(req.Ref.Repository().At(parent))) })
}

// ParentsOf returns the manifests that need a manifest or a blob, as far as that is known.
func (c *Cache) ParentsOf(d Digest) (all []Digest) { return c.catalog.ParentsOf(d) }

// History returns the known digests of a tag, the newest first. It has nothing for registries that are asked with their
// callers' own logins.
func (c *Cache) History(ref Ref) []TagVersion { return c.catalog.History(ref) }

// AsOf returns when the registry last confirmed a tag or a list. It is zero if nothing is known.
func (c *Cache) AsOf(ref Ref) time.Time {
	return c.lookupTag(Request{Ref: ref}).AsOf
}

// recordHistory records the digest of a tag if it has changed.
func (c *Cache) recordHistory(req Request, n tagRecord) {
	if c.isShared(req) {
		c.catalog.AddVersion(req.Ref, TagVersion{Digest: n.Digest, Since: n.AsOf})
	}
}

// Hint returns the text for key, or "" if there is none. A hint is a short text that another package stores here for its own later
// use. It may be lost at any time, and is deleted like other metadata unless it is set again.
func (c *Cache) Hint(key string) string { return c.catalog.Hint(key) }

// LeaveHint sets the text for key. An empty text deletes the hint.
func (c *Cache) LeaveHint(key, word string) { c.catalog.LeaveHint(key, word) }

// Sure reports whether the repository is known to have the object, so that no request is necessary. This is so for a
// tag or a list that is fresh. It is also so for content that this caller may read, or that a manifest of the
// repository contains.
func (c *Cache) Sure(ctx context.Context, ref Ref) bool {
	req := content.RequestOf(ctx, ref)
	if ref.Mutable() {
		known := c.lookupTag(req)
		return known.exists() && c.freshnessOf(req, known.AsOf) == fresh
	}
	if c.hasAccess(req) {
		return true
	}
	_, ok := c.sizeFromManifest(req)
	return ok
}

// recordTTL is the age at which the metadata for content that is not stored is deleted. Any use would have renewed it.
const recordTTL = 90 * 24 * time.Hour

// prune deletes metadata that is not needed any more. This is old metadata for tags and permissions, and the relations
// of manifests that are not stored.
func (c *Cache) prune(ctx context.Context) {
	c.metadata.Prune(ctx, func(key string, value []byte) bool {
		if repo, hash, ok := loginOfKey(key); ok {
			return c.isPermitted(repo, hash)
		}
		about, at, ok := subject(key, value)
		return key == saltKey || ok && (c.o.Now().Sub(at) < recordTTL || !about.IsZero() && c.disk.Holds(about))
	})
}

// subject is catalog.Subject for permission records too.
func subject(key string, value []byte) (d Digest, at time.Time, ok bool) {
	if !strings.HasPrefix(key, accessPrefix) {
		return catalog.Subject(key, value)
	}
	access, sound := decodeAccess(value)
	ref, _, ok := parseAccessKey(key)
	return ref.Digest, access.at, ok && sound
}
