package resolver

import (
	"context"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/store"
)

// Resolve returns the digest that a request for a tag gets, for pulls and dry runs alike. Each step may replace the digest with an earlier
// one, and then gives the reason.
func (r *Resolver) Resolve(ctx context.Context, req Request) (store.Result, error) {
	a, err := r.named(ctx, req)
	if err != nil {
		return a, err
	}
	if a, err = r.admission.Choose(ctx, req, r.tags.WithRelayedReason(req.Ref, a)); err != nil {
		return a, err
	}
	a = r.available(ctx, req, a)
	if r.isWorthAskingAgain(ctx, req, a) {
		req.Asking = true
		if again, err := r.Resolve(ctx, req); err == nil {
			return again, nil
		}
	}
	return r.admission.WithRejection(req, r.tags.Vanished.WithReason(req.Ref, a)), nil
}

// available returns a, or the earlier image that a runtime gets because a cannot be supplied, if the client may read that.
func (r *Resolver) available(ctx context.Context, req Request, a store.Result) store.Result {
	d := r.inUse.Available(ctx, req, a.Found)
	if d == a.Digest {
		return a
	}
	earlier, err := r.ManifestOf(ctx, req, d)
	if err != nil {
		return a
	}
	a.Reason = &content.Reason{Cause: content.NewerUnavailable, Newest: a.Digest}
	return a.WithContent(earlier)
}

// askAgain is how often the registry is asked whether it has replaced a recalled digest for which there is no earlier one.
const askAgain = time.Minute

// isWorthAskingAgain reports whether Resolve had only a recalled digest, which the registry may have replaced since it was last asked.
func (r *Resolver) isWorthAskingAgain(ctx context.Context, req Request, a store.Result) bool {
	set := r.admission.Recalls.SetFor(ctx, req)
	if set == nil || req.HeldOnly || req.Asking || r.admission.Recalls.Of(set, req.Ref, a) == nil {
		return false
	}
	return a.AsOf.Before(set.Since) || r.policy.Now().Sub(a.AsOf) >= askAgain
}
