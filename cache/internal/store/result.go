package store

import (
	"sync/atomic"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/manifest"
	"github.com/tidepool-oci/tidepool/cache/internal/recall"
)

// Result is what a request for a tag, a manifest or a list resolves to. Every layer of the cache passes on this one type.
type Result struct {
	Found
	Doc *Document // nil if only the digest of a tag is known
	Via string    // the cluster member that responded; empty if none did

	// OnlyForPollers is set if the tag has moved to a manifest that nobody has fetched yet. Other clients still get the previous digest.
	OnlyForPollers bool
	// OnlyForRequester is set if the tag is served stale because of who requested it, such as a client that has used up its share.
	OnlyForRequester bool
}

// ResultOf returns the result for a document that came from a tier.
func ResultOf(doc *Document, from Tier) Result {
	return Result{Desc: doc.Desc, From: from, Doc: doc}
}

// DigestOnly returns a result of which nothing but the digest is known.
func DigestOnly(d Digest) (r Result) {
	r.Digest = d
	return r
}

// Exists reports whether r has a digest. The result for an unknown tag has none.
func (r Result) Exists() bool { return !r.Digest.IsZero() }

// WithContent returns r with the content of other. What r says about the tag stays.
func (r Result) WithContent(other Result) Result {
	r.Desc = other.Desc
	r.From = other.From
	r.Doc = other.Doc
	return r
}

// Document is a manifest, a list or a small blob that is complete in memory.
type Document struct {
	manifest.Document

	// These let the resolver skip work for a manifest that it has seen before.
	Recalled   atomic.Pointer[RecallCheck]
	IsRecorded atomic.Bool // its children are in the catalog

	touched atomic.Int64 // when its children were last marked as used, in Unix seconds
}

// RecallCheck is the result of comparing a manifest with one version of the list of recalled images.
type RecallCheck struct {
	Set uint64         // the ID of the recall.Set, because a pointer would keep old sets in memory
	By  *recall.Record // nil if the manifest is not recalled
}

// Parse reads data as a document of this kind.
func Parse(kind content.Kind, data []byte) (*Document, error) {
	doc, err := manifest.Parse(kind, data)
	return &Document{Document: doc}, err
}
