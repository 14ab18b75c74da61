package bucket

import (
	"context"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/bounded"
)

// Garbage collection and lists need the content of many tags, few of which change between two runs. A listing has each tag's ETag, so only
// those are read again.

// tagVersion identifies one state of a tag's object. The ETag is compared in full, because an image may be deleted on its evidence.
type tagVersion struct {
	tag  bounded.Fingerprint
	etag string
}

// knownTag is the part of a tagRecord that retention needs. The digest of a deleted tag is zero.
type knownTag struct {
	digest       content.Digest
	at, restored time.Time
}

// listedTag returns a tag that a listing has with an ETag, or a later state of it.
func (b *Bucket) listedTag(ctx context.Context, name content.Ref, etag string, patience time.Duration) (knownTag, error) {
	version := tagVersion{bounded.FingerprintOf(name), etag}
	if known, ok := b.knownTags.Get(version); ok {
		return known, nil
	}
	t := b.tag(name, nil)
	err := t.read(ctx, patience)
	known := knownTag{t.Digest, t.At, t.Restored}
	if err == nil && etag != "" && t.etag == etag {
		b.knownTags.Add(version, known)
	}
	return known, err
}
