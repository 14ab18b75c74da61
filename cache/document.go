package cache

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/disk"
	"github.com/tidepool-oci/tidepool/cache/internal/download"
	"github.com/tidepool-oci/tidepool/cache/internal/resolver"
)

// document is small content that is complete in memory: a manifest, a list or a small blob.
type document = resolver.Manifest

// answer is what a Ref stands for, and its content.
type answer struct {
	Found
	doc *document // of a tag: nil if only its digest is known
	via string    // the cluster member that has said it; empty if none did

	// isPolled says that the tag has moved to a manifest that nobody has wanted yet. Only pollers get this answer.
	isPolled bool
	// isPersonal says that the tag is served as last known only because of who has asked.
	isPersonal bool
}

// exists reports whether a has a digest: there is none for a tag that is not known.
func (a answer) exists() bool { return !a.Digest.IsZero() }

// with returns a with other content.
func (a answer) with(b answer) answer {
	a.Desc, a.From, a.doc = b.Desc, b.From, b.doc
	return a
}

// parse reads data as a document of this kind.
func parse(kind Kind, data []byte) (*document, error) { return resolver.ParseManifest(kind, data) }

// maxList is enough for a hundred thousand long tags. No known repository has so many referrers.
const maxList = 16 << 20

// openDocument opens a manifest or a list.
func (c *Cache) openDocument(ctx context.Context, req Request) (*Blob, error) {
	var a answer
	var err error
	if req.Ref.Kind == KindManifest {
		a, err = c.openManifest(ctx, req)
	} else {
		a, err = c.openList(ctx, req)
	}
	if err == nil && isForClient(req) {
		err = c.resolver.CheckManifest(req.Ref, a.doc)
		c.resolver.RememberChildren(req.Ref, a.doc)
	}
	if err != nil {
		return nil, err
	}
	return c.documentBlob(req, a), nil
}

// findManifest returns the manifest of a tag or digest if it may be served.
func (c *Cache) findManifest(ctx context.Context, req Request) (answer, error) {
	if !req.Ref.Mutable() {
		return c.document(ctx, req)
	}
	a, err := c.openName(ctx, req)
	if errors.Is(err, errTagOutdated) {
		c.setTag(req, nil)
		return c.openName(ctx, req)
	}
	return a, err
}

// errTagOutdated means that the manifest that a tag stands for does not exist, or no longer does.
var errTagOutdated = errors.New("the tag has no digest")

// documentOfTag is document for a digest that came from a tag. The error is errTagOutdated if the manifest does not exist.
func (c *Cache) documentOfTag(ctx context.Context, req Request) (answer, error) {
	a, err := c.document(ctx, req)
	if errors.Is(err, ErrNotFound) {
		err = fmt.Errorf("%w: %w", errTagOutdated, err)
	}
	return a, err
}

// document returns a manifest by its digest.
func (c *Cache) document(ctx context.Context, req Request) (answer, error) {
	if req.HeldOnly && !c.isAllowedUnasked(req) {
		return answer{}, ErrNotHeld
	}
	if doc, from := c.storedDocument(req.Ref, req.Ref.Digest); doc != nil {
		if err := c.authorize(ctx, req, doc.Size); !errors.Is(err, errNoProof) {
			return answer{Found: Found{Desc: doc.Desc, From: from}, doc: doc}, err
		}
	}
	if req.HeldOnly {
		return answer{}, ErrNotHeld
	}
	a, joined, err := doWithRetry(ctx, &c.documents, c.merged(req), 0, c.fetchDocument)
	if joined {
		a.From = FromFlight
	}
	return a, err
}

// fetchDocument fetches a document from the source, unless it was stored in the meantime. If another member sent corrupt bytes, it
// fetches the document from the registry.
func (c *Cache) fetchDocument(ctx context.Context, req Request) (answer, error) {
	if c.hasAccess(req) {
		if doc, from := c.storedDocument(req.Ref, req.Ref.Digest); doc != nil {
			return answer{Found: Found{Desc: doc.Desc, From: from}, doc: doc}, nil
		}
	}
	a, err := c.askOpen(ctx, req, Whole)
	if errors.Is(err, ErrDenied) {
		c.revoke(req, err)
	}
	if err != nil {
		return answer{}, err
	}
	doc, err := c.receive(ctx, req, a)
	if errors.Is(err, ErrCorrupt) && a.Via != "" && req.Doubts == 0 {
		req.Doubts = 1
		return c.fetchDocument(ctx, req)
	}
	if err != nil {
		return answer{}, err
	}
	return answer{Found: Found{Desc: doc.Desc, From: tierOf(download.OriginOf(a))}, doc: doc}, nil
}

// receive reads a document to its end, verifies it and stores it.
func (c *Cache) receive(ctx context.Context, req Request, a Answer) (*document, error) {
	ref := req.Ref
	limit := int64(content.MaxManifest)
	if ref.Kind != KindManifest {
		limit = maxList
	}
	data, err := io.ReadAll(io.LimitReader(a.Body, limit+1))
	err = cmp.Or(err, a.Body.Close())
	c.stats.fetched.Add(uint64(len(data)))
	switch {
	case err != nil:
		return nil, fmt.Errorf("%s: %w", ref, err)
	case int64(len(data)) > limit:
		return nil, fmt.Errorf("%s: larger than %d bytes: %w", ref, limit, ErrUnsupported)
	case a.Size >= 0 && a.Size != int64(len(data)):
		return nil, fmt.Errorf("%s: received %d bytes, expected %d: %w", ref, len(data), a.Size, ErrUnavailable)
	}
	d, err := c.identify(ref, a, data)
	if err != nil {
		c.reportCorrupt(ref, a.Via)
		return nil, err
	}
	doc, err := parse(ref.Kind, data)
	if err == nil && ref.Kind == KindManifest {
		err = doc.CheckMediaType(a.MediaType)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", ref, err)
	}
	doc.Digest = d
	c.storeDocument(req, doc)
	return doc, nil
}

// identify compares the bytes with the digest that was requested or that the source sent. If there is neither, it
// returns the sha256 digest of the bytes.
func (c *Cache) identify(ref Ref, a Answer, data []byte) (Digest, error) {
	d := a.Digest
	if !ref.Mutable() {
		d = ref.Digest
	}
	if ref.Kind == KindTags || ref.Kind == KindReferrers || d.IsZero() {
		return Sum(data), nil
	}
	if !d.Names(data) {
		c.stats.corrupt.Add(1)
		return d, content.Corrupt(ref, "received %d bytes that do not match %s", len(data), d)
	}
	return d, nil
}

// storeDocument stores a verified document and records what it contains.
func (c *Cache) storeDocument(req Request, doc *document) {
	if req.Ref.Kind == KindManifest { // first, because other members ask for a replica as soon as it is on disk
		c.recordProof(req.At(doc.Digest), doc.Size)
	}
	k := c.keeping(req.Ref, req.Keep)
	c.memory.put(doc)
	if k != disk.Passing { // otherwise it was only passed on: another member stores it
		c.storeOnDisk(req.Ref, doc.Desc, doc.Data, k)
	}
	c.stats.stored.Add(1)
	if req.Ref.Kind == KindManifest {
		c.catalog.RecordParts(&doc.Document)
	}
}

// openManifest opens a manifest by its tag or digest.
func (c *Cache) openManifest(ctx context.Context, req Request) (answer, error) {
	return c.reuse(ctx, req, true, c.findAdmitted)
}

func (c *Cache) findAdmitted(ctx context.Context, req Request) (answer, error) {
	if isForClient(req) && !req.Ref.Mutable() { // for a tag, findManifest chooses a digest that clients get
		if err := c.resolver.CheckAdmitted(ctx, req); err != nil {
			return answer{}, err
		}
	}
	return c.findManifest(ctx, req)
}
