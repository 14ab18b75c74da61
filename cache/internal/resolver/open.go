package resolver

import (
	"context"
	"errors"
	"fmt"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/fetch"
	"github.com/tidepool-oci/tidepool/cache/internal/policy"
	"github.com/tidepool-oci/tidepool/cache/internal/store"
)

// Open opens a manifest by its tag or digest.
func (r *Resolver) Open(ctx context.Context, req Request) (*fetch.Blob, error) {
	result, err := r.reuse(ctx, req, true, r.findAdmitted)
	if err != nil {
		return nil, err
	}
	if policy.IsForClient(req) {
		r.admission.RecordChildren(req.Ref, result.Doc)
		if err := r.admission.Recalls.CheckManifest(req.Ref, result); err != nil {
			return nil, err
		}
	}
	return r.fetcher.Serve(req, result), nil
}

func (r *Resolver) findAdmitted(ctx context.Context, req Request) (store.Result, error) {
	if !policy.IsForClient(req) || req.Ref.Mutable() { // for a tag, Resolve chooses a digest that is admitted
		return r.findManifest(ctx, req)
	}
	if err := r.admission.Check(ctx, req); err != nil {
		return store.Result{}, err
	}
	result, err := r.findManifest(ctx, req)
	return r.admission.WithRejection(req, result), err
}

// findManifest returns the manifest of a tag or a digest, with its content.
func (r *Resolver) findManifest(ctx context.Context, req Request) (store.Result, error) {
	if !req.Ref.Mutable() {
		return r.fetcher.Manifest(ctx, req)
	}
	result, err := r.resolveAndFetch(ctx, req)
	if errors.Is(err, fetch.ErrTagOutdated) {
		r.inUse.RecordDiscarded(req.Ref)
		r.records.Forget(req)
		return r.resolveAndFetch(ctx, req)
	}
	return result, err
}

func (r *Resolver) resolveAndFetch(ctx context.Context, req Request) (store.Result, error) {
	req.Reads = true
	resolved, err := r.Resolve(ctx, req)
	if err != nil || resolved.Doc != nil {
		return resolved, err
	}
	fetched, err := r.fetcher.ManifestOfTag(ctx, req.At(resolved.Digest))
	return resolved.WithContent(fetched), err
}

// Stat returns what a tag or a list resolves to, without fetching a manifest that is not needed for that.
func (r *Resolver) Stat(ctx context.Context, req Request) (store.Found, error) {
	req.Reads = false
	isTag := req.Ref.Kind == content.KindManifest
	var result store.Result
	var err error
	if isTag && !r.tags.IsPoll(ctx, req) {
		result, err = r.reuse(ctx, req, false, r.describe)
	} else {
		result, err = r.describe(ctx, req)
	}
	if err == nil && isTag && policy.IsForClient(req) {
		err = r.admission.Recalls.Check(ctx, req.At(result.Digest))
	}
	return result.Found, err
}

// describe resolves a tag or a list. If its content is stored, the description is that of the stored bytes.
func (r *Resolver) describe(ctx context.Context, req Request) (result store.Result, err error) {
	if req.Ref.Kind == content.KindManifest {
		result, err = r.Resolve(ctx, req)
	} else {
		result, err = r.tags.Latest(ctx, req)
	}
	if err == nil && r.permissions.IsGranted(req.At(result.Digest)) {
		if doc := r.store.Document(req.Ref.Kind, result.Digest); doc != nil {
			result.Desc = doc.Desc
		}
	}
	return store.Result{Found: result.Found}, err
}

// Find returns a manifest or a list that a rule or background work needs to look at, and fetches it if necessary. It does not check
// whether a digest is admitted. A tag goes through Resolve, and has its content only with req.Reads.
func (r *Resolver) Find(ctx context.Context, req Request) (result store.Result, err error) {
	if policy.IsSimulated(req) {
		return r.peek(req.Ref)
	}
	req.DryRun = 0 // a probe fetches manifests as a pull does, and clients' requests may join it
	switch {
	case req.Ref.Kind != content.KindManifest:
		result, err = r.tags.List(ctx, req)
	case req.Ref.Mutable() && !req.Reads:
		result, err = r.Resolve(ctx, req)
	default:
		result, err = r.findManifest(ctx, req)
	}
	if err != nil {
		return result, err
	}
	if req.Ref.Kind == content.KindManifest {
		r.fetcher.MarkManifestPrefetched(ctx, result)
	}
	if result.Doc != nil && req.Urgency() >= content.Warming { // completion needs it on the disk
		r.store.Restore(req.Ref, result.Doc.Desc, result.Doc.Data)
	}
	return result, nil
}

func (r *Resolver) peek(ref Ref) (store.Result, error) {
	doc, _, from := r.store.Peek(ref.Kind, ref.Digest)
	if doc == nil {
		return store.Result{}, fmt.Errorf("%s: %w", ref, content.ErrNotHeld)
	}
	return store.ResultOf(doc, from), nil
}
