package fetch

import (
	"context"
	"errors"
	"fmt"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/inflight"
	"github.com/tidepool-oci/tidepool/cache/internal/permission"
	"github.com/tidepool-oci/tidepool/cache/internal/store"
)

// Manifest returns a manifest by its digest, from the store or else from the source.
func (f *Fetcher) Manifest(ctx context.Context, req Request) (store.Result, error) {
	if req.HeldOnly && f.permissions.Check(req, permission.Stored).Step != permission.Serve {
		return store.Result{}, content.ErrNotHeld
	}
	if doc, _, from := f.store.Lookup(req.Ref.Kind, req.Ref.Digest); doc != nil {
		if from == store.FromDisk && doc.Size > inflight.Free { // it stays in memory while the registry is asked
			lease := f.store.Disk.Documents.NewLease(nil)
			defer lease.Release()
			lease.Charge(doc.Size)
		}
		if err := f.authorize(ctx, req, stored(doc.Size)); !errors.Is(err, errNoProof) {
			return store.ResultOf(doc, from), err
		}
	}
	if req.HeldOnly {
		return store.Result{}, content.ErrNotHeld
	}
	return f.manifests.Do(ctx, f.Mergeable(req), 0, f.downloadManifest)
}

// ErrTagOutdated means that the manifest that a tag points to does not exist, or no longer does.
var ErrTagOutdated = errors.New("the tag has no digest")

// ManifestOfTag is Manifest for a digest that came from a tag. The error matches ErrTagOutdated if the manifest does not exist.
func (f *Fetcher) ManifestOfTag(ctx context.Context, req Request) (store.Result, error) {
	r, err := f.Manifest(ctx, req)
	if errors.Is(err, content.ErrNotFound) {
		err = fmt.Errorf("%w: %w", ErrTagOutdated, err)
	}
	return r, err
}

// downloadManifest gets a manifest from the source, unless it was stored in the meantime. If another member sends corrupt bytes, it
// gets the manifest from the registry.
func (f *Fetcher) downloadManifest(ctx context.Context, req Request) (store.Result, error) {
	if f.permissions.IsGranted(req) {
		if doc, _, from := f.store.Lookup(req.Ref.Kind, req.Ref.Digest); doc != nil {
			return store.ResultOf(doc, from), nil
		}
	}
	a, err := f.Open(ctx, req, content.Whole)
	if err != nil {
		f.permissions.Revoke(req, err)
		return store.Result{}, err
	}
	doc, err := f.Receive(ctx, req, a)
	if errors.Is(err, content.ErrCorrupt) && a.Via != "" && req.Doubts == 0 {
		req.Doubts = 1
		return f.downloadManifest(ctx, req)
	}
	if err != nil {
		return store.Result{}, err
	}
	return store.ResultOf(doc, TierOf(a)), nil
}

// Receive reads a manifest or a list from a response of the source, verifies it and stores it.
func (f *Fetcher) Receive(ctx context.Context, req Request, a content.Answer) (*store.Document, error) {
	ref := req.Ref
	limit := int64(content.MaxManifest)
	if ref.Kind != content.KindManifest {
		limit = store.MaxList
	}
	data, release, err := f.readBody(ctx, a, limit)
	defer release()
	f.Fetched.Add(uint64(len(data)))
	switch {
	case err != nil:
		return nil, fmt.Errorf("%s: %w", ref, err)
	case int64(len(data)) > limit:
		return nil, fmt.Errorf("%s: larger than %d bytes: %w", ref, limit, content.ErrUnsupported)
	case a.Size >= 0 && a.Size != int64(len(data)):
		return nil, fmt.Errorf("%s: received %d bytes, expected %d: %w", ref, len(data), a.Size, content.ErrUnavailable)
	}
	d, err := verify(ref, a, data)
	if err != nil {
		f.Corrupt.Add(1)
		f.ReportCorrupt(ref, a.Via)
		return nil, err
	}
	doc, err := store.Parse(ref.Kind, data)
	if err == nil && ref.Kind == content.KindManifest {
		err = doc.CheckMediaType(a.MediaType)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", ref, err)
	}
	doc.Digest = d
	f.Put(req, doc)
	return doc, nil
}

// verify compares data with the digest that was requested or that the source sent. If there is neither, it returns the SHA-256 digest.
func verify(ref Ref, a content.Answer, data []byte) (Digest, error) {
	d := a.Digest
	if !ref.Mutable() {
		d = ref.Digest
	}
	if !store.IsContent(ref) || d.IsZero() {
		return content.Sum(data), nil
	}
	if !d.Names(data) {
		return d, content.Corrupt(ref, "received %d bytes that do not match %s", len(data), d)
	}
	return d, nil
}

// Put stores a verified document that the source has for req.
func (f *Fetcher) Put(req Request, doc *store.Document) {
	if req.Ref.Kind == content.KindManifest { // first, because other members request a replica as soon as it is on the disk
		f.permissions.Prove(req.At(doc.Digest), doc.Size)
	}
	f.store.Put(req.Ref, doc, f.policy.Keeping(req.Ref, req.Keep))
	f.Landed.Add(1)
}
