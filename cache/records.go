package cache

import (
	"context"
	"encoding/binary"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/manifest"
	"github.com/tidepool-oci/tidepool/cache/internal/resolver"
)

// The records of the metadata. The first byte of the key is the type of the record.
const (
	tagPrefix        = "n" // a tag or a list → its digest and description
	accessPrefix     = "l" // registry, repository, kind, digest → when the registry last allowed access
	parentPrefix     = "p" // a digest and a manifest that contains it → the size according to the manifest
	childPrefix      = "c" // a manifest and a digest in it → the kind
	buildCachePrefix = "b" // a manifest of BuildKit's cache → 1
)

// tagRecord is what a tag or a list stands for.
type tagRecord struct {
	Desc
	asOf time.Time // when the registry last confirmed it
}

// tagKey returns the key of a tag or a list. It includes the caller, because callers may have different permissions.
func tagKey(req Request) string {
	r := req.Ref
	k := tagPrefix + r.Registry + "\x00" + r.Repo + "\x00" + string(rune('0'+r.Kind)) + r.Tag
	if !r.Digest.IsZero() {
		k += "\x00" + r.Digest.Key()
	}
	if req.Caller != "" {
		k += "\xff" + string(req.Caller)
	}
	return k
}

func (n tagRecord) encode() []byte {
	b := binary.LittleEndian.AppendUint64(nil, uint64(n.asOf.UnixNano()))
	b = binary.LittleEndian.AppendUint64(b, uint64(n.Size))
	b = append(b, n.Digest.Key()...)
	return append(b, n.MediaType...)
}

func decodeTag(b []byte) (n tagRecord, ok bool) {
	if len(b) < 17 {
		return n, false
	}
	n.asOf = time.Unix(0, int64(binary.LittleEndian.Uint64(b)))
	n.Size = int64(binary.LittleEndian.Uint64(b[8:]))
	n.Digest, n.MediaType, ok = content.CutDigest(string(b[16:]))
	return n, ok
}

// recordChildren records which content a manifest contains, and the reverse relation.
func (c *Cache) recordChildren(doc *document) {
	if doc.BuildCache {
		c.metadata.Put(buildCachePrefix+doc.Digest.Key(), []byte{1})
	}
	for _, k := range doc.Children {
		size := binary.LittleEndian.AppendUint64(nil, uint64(k.Size))
		c.metadata.Put(parentPrefix+k.Digest.Key()+doc.Digest.Key(), size)
		c.metadata.Put(childPrefix+doc.Digest.Key()+k.Digest.Key(), []byte{byte(k.Kind)})
	}
}

// related returns the digests that are recorded beside d, and the value of each record.
func (c *Cache) related(prefix string, d Digest) iter.Seq2[Digest, []byte] {
	prefix += d.Key()
	return func(yield func(Digest, []byte) bool) {
		c.metadata.Scan(prefix, func(key string, value []byte) bool {
			other, _, ok := content.CutDigest(key[len(prefix):])
			return !ok || yield(other, value)
		})
	}
}

// sizeFromManifest returns the size of a blob according to a manifest of the repository. This saves a request to the
// registry.
func (c *Cache) sizeFromManifest(req Request) (size int64, ok bool) {
	for parent, value := range c.related(parentPrefix, req.Ref.Digest) {
		if len(value) == 8 {
			size = int64(binary.LittleEndian.Uint64(value))
			if ok = c.hasAccess(req.For(req.Ref.Repository().At(parent))); ok {
				break
			}
		}
	}
	return size, ok
}

// children returns what a manifest contains.
func (c *Cache) children(d Digest) (all []Digest) {
	for child := range c.related(childPrefix, d) {
		all = append(all, child)
	}
	return all
}

// partsOf returns what a manifest needs, as far as that is known.
func (c *Cache) partsOf(d Digest) (parts []manifest.Child) {
	if doc, _, _ := c.lookup(Ref{Kind: KindManifest}, d, false); doc != nil {
		return doc.Children
	}
	for child, kind := range c.related(childPrefix, d) {
		if len(kind) == 1 {
			parts = append(parts, manifest.Child{Digest: child, Kind: Kind(kind[0])})
		}
	}
	return parts
}

// contents returns all manifests and blobs that a manifest needs.
func (c *Cache) contents(d Digest) (manifests, blobs []Digest) {
	for i := -1; i < len(manifests) && len(manifests) <= manifest.MaxChildren; i++ {
		if i >= 0 {
			d = manifests[i]
		}
		for _, part := range c.partsOf(d) {
			if part.Kind != KindManifest {
				blobs = append(blobs, part.Digest)
			} else if !slices.Contains(manifests, part.Digest) {
				manifests = append(manifests, part.Digest)
			}
		}
	}
	return manifests, blobs
}

// ParentsOf returns the manifests that need a manifest or a blob, as far as that is known.
func (c *Cache) ParentsOf(d Digest) (all []Digest) {
	for parent := range c.related(parentPrefix, d) {
		all = append(all, parent)
	}
	return all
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

// subject returns the digest that a record is about, and the time of the record. The time is zero for records that do
// not expire.
func subject(key string, value []byte) (d Digest, at time.Time, ok bool) {
	if key == "" {
		return d, at, false
	}
	kind, rest := key[:1], key[1:]
	switch kind {
	case historyPrefix:
		all := decodeHistory(value)
		if len(all) == 0 {
			return d, at, false
		}
		last := all[len(all)-1]
		return last.Digest, last.Since, true
	case hintPrefix:
		at, ok := hintTime(value)
		if signed, isSigned := strings.CutPrefix(rest, resolver.SignedHint); isSigned {
			d, _, _ = content.CutDigest(signed)
		}
		return d, at, ok
	case tagPrefix:
		n, ok := decodeTag(value)
		return n.Digest, n.asOf, ok
	case accessPrefix:
		l, sound := decodeAccess(value)
		ref, _, ok := parseAccessKey(key)
		return ref.Digest, l.at, ok && sound
	case parentPrefix:
		_, rest, _ = content.CutDigest(rest)
	}
	d, _, ok = content.CutDigest(rest)
	return d, at, ok
}

// historyPrefix begins the keys of tag histories: a tag → its digests in order, and since when it had them.
const historyPrefix = "w"

// maxVersions is how many digests of a tag are recorded. A frequently updated tag has about so many in a week.
const maxVersions = 20

// TagVersion is an earlier digest of a tag. Since is when the registry first reported it to this cache. The tag may have
// changed before that.
type TagVersion = resolver.TagVersion

// History returns the known digests of a tag, the newest first. It has nothing for registries that are asked with their
// callers' own logins.
func (c *Cache) History(ref Ref) []TagVersion {
	all := decodeHistory(c.metadata.Get(historyKey(ref)))
	slices.Reverse(all)
	return all
}

// AsOf returns when the registry last confirmed a tag or a list. It is zero if nothing is known.
func (c *Cache) AsOf(ref Ref) time.Time {
	return c.lookupTag(Request{Ref: ref}).AsOf
}

func historyKey(ref Ref) string { return historyPrefix + tagKey(Request{Ref: ref})[1:] }

// recordHistory records the digest of a tag if it has changed.
func (c *Cache) recordHistory(req Request, n tagRecord) {
	if !c.isShared(req) {
		return
	}
	key := historyKey(req.Ref)
	all := decodeHistory(c.metadata.Get(key))
	if len(all) > 0 && all[len(all)-1].Digest == n.Digest {
		return
	}
	all = append(all, TagVersion{Digest: n.Digest, Since: n.asOf})
	c.metadata.Put(key, encodeHistory(all[max(0, len(all)-maxVersions):]))
}

// eachHistory calls fn with the digests that each tag had, the oldest first.
func (c *Cache) eachHistory(fn func(tag Ref, all []TagVersion)) {
	c.metadata.Each(historyPrefix, func(key string, value []byte) {
		parts := strings.SplitN(key[len(historyPrefix):], "\x00", 3)
		if all := decodeHistory(value); len(all) > 0 && len(parts) == 3 && len(parts[2]) > 1 {
			fn(Ref{Registry: parts[0], Repo: parts[1], Kind: Kind(parts[2][0] - '0'), Tag: parts[2][1:]}, all)
		}
	})
}

func encodeHistory(all []TagVersion) (b []byte) {
	for _, w := range all {
		b = binary.LittleEndian.AppendUint64(b, uint64(w.Since.UnixNano()))
		b = append(b, w.Digest.Key()...)
	}
	return b
}

// decodeHistory reads the entries up to the first damaged one.
func decodeHistory(b []byte) (all []TagVersion) {
	for len(b) > 8 {
		w := TagVersion{Since: time.Unix(0, int64(binary.LittleEndian.Uint64(b)))}
		d, rest, ok := content.CutDigest(string(b[8:]))
		if !ok {
			return all
		}
		w.Digest = d
		all, b = append(all, w), []byte(rest)
	}
	return all
}

// A hint is a short text that another package stores here for its own later use. It may be lost at any time. It is
// deleted when it was not set again for as long as other metadata lasts.

const hintPrefix = "h" // a key of the other package → when the hint was set, and its text

// Hint returns the text for key, or "" if there is none.
func (c *Cache) Hint(key string) string {
	if b := c.metadata.Get(hintPrefix + key); len(b) > 8 {
		return string(b[8:])
	}
	return ""
}

// LeaveHint sets the text for key. An empty text deletes the hint.
func (c *Cache) LeaveHint(key, word string) {
	if word == "" {
		c.metadata.Put(hintPrefix+key, nil)
		return
	}
	c.metadata.Put(hintPrefix+key, append(binary.LittleEndian.AppendUint64(nil, uint64(c.o.Now().UnixNano())), word...))
}

// hintTime returns when a hint was set.
func hintTime(value []byte) (at time.Time, ok bool) {
	if len(value) < 8 {
		return at, false
	}
	return time.Unix(0, int64(binary.LittleEndian.Uint64(value))), true
}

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
