package resolver

import (
	"context"
	"errors"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/policy"
	"github.com/tidepool-oci/tidepool/cache/internal/store"
)

// Resolve returns the digest that a request for a tag gets, for pulls and dry runs alike. Each step may replace the digest with an earlier
// one, and then gives the reason.
func (r *Resolver) Resolve(ctx context.Context, req Request) (store.Result, error) {
	a, err := r.named(ctx, req)
	if err != nil {
		return a, err
	}
	if a, err = r.admitted(ctx, req, r.tags.WithRelayedReason(req.Ref, a)); err != nil {
		return a, err
	}
	a = r.notRecalled(ctx, req, a)
	a = r.available(ctx, req, a)
	if r.isWorthAskingAgain(req, a) {
		req.Asking = true
		if again, err := r.Resolve(ctx, req); err == nil {
			return again, nil
		}
	}
	return r.tags.Vanished.WithReason(req.Ref, a), nil
}

// available returns a, or the earlier image that a runtime gets because a cannot be supplied, if the client may read that.
func (r *Resolver) available(ctx context.Context, req Request, a store.Result) store.Result {
	d := r.inUse.Available(ctx, req, a.Found)
	if d == a.Digest {
		return a
	}
	earlier, err := r.manifestOf(ctx, req, d)
	if err != nil {
		return a
	}
	a.Reason = &content.Reason{Cause: content.NewerUnavailable, Newest: a.Digest}
	return a.WithContent(earlier)
}

// notRecalled returns a, or if that is recalled, the newest stored digest of the tag that is not. If there is none, a stays, and
// whoever sends it to a client denies it.
func (r *Resolver) notRecalled(ctx context.Context, req Request, a store.Result) store.Result {
	set := r.recalls.Current.Load()
	if set == nil {
		return a
	}
	if a.Doc == nil && policy.IsForClient(req) { // only its content says whether something in it is recalled
		if found, err := r.Find(ctx, req.At(a.Digest)); err == nil {
			a = a.WithContent(found)
		}
	}
	if !r.isRecalled(req.Ref, a) || req.Caller != "" {
		return a
	}
	good, _, err := r.firstServable(ctx, req, r.fallbacks(req.Ref, a.Digest, r.policy.Clustered()), a)
	if err != nil && r.policy.Clustered() {
		good, _, err = r.firstServable(ctx, req, r.fallbacks(req.Ref, a.Digest, false), a)
	}
	if err != nil || !good.Exists() {
		return a
	}
	good.Reason = r.whyEarlier(req.Ref, a.Digest, time.Time{})
	return good
}

// fallbacks returns the stored digests that a tag had before its current one, the newest first. mayFetch adds the newest one that is not
// recalled even if it is not stored: in a cluster, it is usually at the member that owned the tag before.
func (r *Resolver) fallbacks(tag Ref, current Digest, mayFetch bool) (digests []Digest) {
	for _, was := range r.catalog.History(tag) {
		if was.Digest == current || r.isRecalled(tag, store.DigestOnly(was.Digest)) {
			continue
		}
		if mayFetch || r.store.PeekDocument(content.KindManifest, was.Digest) != nil {
			digests = append(digests, was.Digest)
		}
		mayFetch = false
	}
	return digests
}

func (r *Resolver) isRecalled(tag Ref, a store.Result) bool {
	set := r.recalls.Current.Load()
	if a.Doc != nil {
		return r.judge(set.For(tag.Registry), a.Doc) != nil
	}
	return r.judgeDigest(set, tag, a.Digest) != nil
}

// firstServable is the walk through a tag's history. It returns a with the first of the digests that is neither recalled nor deleted
// upstream; zero: there is none. skipped reports whether it has passed over any.
func (r *Resolver) firstServable(ctx context.Context, req Request, digests []Digest, a store.Result) (first store.Result, skipped bool, err error) {
	for i, d := range digests {
		if d == a.Digest {
			return a, i > 0, nil
		}
		if r.isRecalled(req.Ref, store.DigestOnly(d)) {
			continue
		}
		earlier, err := r.manifestOf(ctx, req, d)
		if !errors.Is(err, content.ErrNotFound) {
			return a.WithContent(earlier), i > 0, err
		}
	}
	return store.Result{}, len(digests) > 0, nil
}

// askAgain is how often the registry is asked whether it has replaced a recalled digest for which there is no earlier one.
const askAgain = time.Minute

// isWorthAskingAgain reports whether Resolve had only a recalled digest, which the registry may have replaced since it was last asked.
func (r *Resolver) isWorthAskingAgain(req Request, a store.Result) bool {
	set := r.recalls.Current.Load()
	if set == nil || req.HeldOnly || req.Asking || !r.isRecalled(req.Ref, a) {
		return false
	}
	return a.AsOf.Before(set.Since) || r.policy.Now().Sub(a.AsOf) >= askAgain
}
