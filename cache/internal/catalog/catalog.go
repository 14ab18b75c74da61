// Package catalog records what the cache knows about content, as opposed to the content itself: the digest that each tag resolves to
// and those it had before, which manifests contain what, and short hints. It defines how these records are laid out in the metadata
// database, which is part of the format of the data directory.
package catalog

import (
	"strings"
	"sync/atomic"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/manifest"
	"github.com/tidepool-oci/tidepool/cache/internal/metadata"
)

// The first byte of a key is the type of its record. The cache uses "a", "l" and "s" for permissions.
const (
	TagPrefix        = "n" // a tag or a list → its digest and description
	historyPrefix    = "w" // a tag → its digests in order, and since when it had each
	parentPrefix     = "p" // a digest and a manifest that contains it → the size according to the manifest
	childPrefix      = "c" // a manifest and a digest in it → the kind
	buildCachePrefix = "b" // a manifest of BuildKit's cache → 1
	hintPrefix       = "h" // any key → when the hint was set, and its text
)

// Catalog reads and writes the records. It is safe for concurrent use.
type Catalog struct {
	db     *metadata.DB
	now    func() time.Time
	stored func(content.Digest) *manifest.Document

	historyChanges atomic.Uint64
}

// New returns the catalog in db. stored returns a manifest if the cache has it, and nil otherwise.
func New(db *metadata.DB, now func() time.Time, stored func(content.Digest) *manifest.Document) *Catalog {
	return &Catalog{db: db, now: now, stored: stored}
}

// Subject returns the digest that a record is about and the time it was written, which together decide when it is pruned. Relations
// have no time. ok is false for a damaged record.
func Subject(key string, value []byte) (d content.Digest, at time.Time, ok bool) {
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
		return hintSubject(rest, value)
	case TagPrefix:
		tag, ok := DecodeTag(value)
		if list, _ := parseTagKey(key); list.Kind == content.KindReferrers {
			// A list of referrers follows its image. Most lists are empty, and that content is always stored.
			if image, _, found := content.CutDigest(list.Tag[1:]); found {
				tag.Digest = image
			}
		}
		return tag.Digest, tag.AsOf, ok
	case parentPrefix:
		_, rest, _ = content.CutDigest(rest)
	}
	d, _, ok = content.CutDigest(rest)
	return d, at, ok
}

// NameOf returns the tag whose digest, history or last pull a record has. For the record of a list of referrers, only the repository and
// the kind are meaningful.
func NameOf(key string) (name content.Ref, ok bool) {
	if strings.HasPrefix(key, TagPrefix) || strings.HasPrefix(key, historyPrefix) {
		name, ok = parseTagKey(key)
		return name, ok && (name.Kind == content.KindReferrers || name.Check() == nil)
	}
	text, ok := strings.CutPrefix(key, hintPrefix+pulledHint)
	if !ok {
		text, ok = strings.CutPrefix(key, hintPrefix+PullerHint)
	}
	if !ok {
		text, ok = strings.CutPrefix(key, hintPrefix+clientHint)
	}
	name.Kind = content.KindManifest
	name.Registry, text, _ = strings.Cut(text, "/")
	if repo, digest, isByDigest := strings.Cut(text, "@"); isByDigest {
		text = repo
		name.Digest, _ = content.ParseDigest(digest) // zero fails the check
	}
	name.Repo, name.Tag, _ = strings.Cut(text, ":")
	return name, ok && name.Check() == nil
}
