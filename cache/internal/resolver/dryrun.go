package resolver

import (
	"cmp"
	"context"
	"errors"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/policy"
	"github.com/tidepool-oci/tidepool/cache/internal/store"
)

// Preview answers a dry run for a tag or a digest with the decisions that a pull goes through. After an error, the answer still has the
// digest that the error is about, if there is one.
func (r *Resolver) Preview(ctx context.Context, req Request) (a store.Result, err error) {
	a.Digest = req.Ref.Digest
	if req.Ref.Tag != "" {
		a, err = r.Resolve(ctx, req)
	}
	if err != nil || !policy.IsForClient(req) {
		return a, err
	}
	if req.Ref.Tag != "" {
		return a, r.admission.Recalls.Check(ctx, req.At(a.Digest))
	}
	return r.admission.WithRejection(req, a), r.Check(ctx, req)
}

// PreviewPull is Preview, and also checks that the rest of the pull would succeed. Listings (content.AsLastSeen) do without that.
func (r *Resolver) PreviewPull(ctx context.Context, req Request) (store.Found, error) {
	chosen, err := r.Preview(ctx, req)
	found := chosen.Found
	if err != nil || req.DryRun == content.AsLastSeen {
		return found, err
	}
	var outage error
	if req.Ref.Tag == "" && !policy.IsSimulated(req) && !r.permissions.IsGranted(req) {
		probe := req
		probe.DryRun = 0 // clients' requests may join it
		if _, outage = r.fetcher.Head(ctx, probe); outage != nil && !content.IsUnreachable(outage) {
			return found, outage
		}
		if outage != nil {
			chosen.Aged = store.Unconfirmed
		}
	}
	isUntracked := req.Caller != "" || r.inUse == nil || r.policy.InBucket(req.Ref.Registry) // CheckRest does not cover these
	switch {
	case outage != nil && isUntracked && !r.permissions.ServesIfDown(req):
		return found, outage
	case !policy.IsForClient(req):
		return found, outage
	}
	return found, r.inUse.CheckRest(ctx, req, chosen.Found)
}

// ManifestOf returns the manifest that a tag resolves to in place of the named one. A dry run settles for its digest, because another
// member may have the content.
func (r *Resolver) ManifestOf(ctx context.Context, req Request, d Digest) (store.Result, error) {
	a, err := r.Find(ctx, req.At(d))
	if req.DryRun != 0 && errors.Is(err, content.ErrNotHeld) {
		a.Digest = cmp.Or(a.Digest, d)
		return a, nil
	}
	return a, err
}
