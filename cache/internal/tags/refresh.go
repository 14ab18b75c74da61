package tags

import (
	"cmp"
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/fetch"
	"github.com/tidepool-oci/tidepool/cache/internal/store"
)

// refresh revalidates a tag for all requests that wait for it: it asks the source, decides what is served, and reports the outcome.
func (t *Tags) refresh(ctx context.Context, req Request, known store.Result) (store.Result, error) {
	if current, ok := t.refreshedMeanwhile(req, known); ok {
		return current, nil
	}
	isUsable := func() bool { return known.Exists() && t.Usable(req, known.AsOf) } // a refusal may change that
	req.Spare = isUsable() || req.Spare
	req.Optional = isUsable() && t.isOptional(req)
	got, failure := t.update(ctx, req, known)
	if req.Optional && content.IsDeferred(failure) && isUsable() {
		known.OnlyForRequester = true
		return t.stale(req.Ref, known, store.ServedAged), nil
	}
	if known.Exists() {
		t.Revalidated.Add(1)
	}
	if known.OnlyForPollers && content.IsAbsent(failure) { // only the record has an image that could be kept
		t.polled.Remove(req.Key())
		known, _ = t.known(req)
	}
	t.Vanished.record(req, known, failure)
	switch {
	case failure == nil:
		t.reportSuccess(req, known, got)
		return got, nil
	case errors.Is(failure, content.ErrCorrupt) && got.Via != "" && req.Doubts == 0:
		req.Doubts = 1
		return t.refresh(ctx, req, known) // this time from the registry itself
	}
	reason, err := t.settle(req, known, isUsable(), failure)
	if err != nil {
		t.reportRefusal(req, known, failure)
		return store.Result{}, err
	}
	return t.reportStale(ctx, req, known, got, reason, failure), nil
}

// refreshedMeanwhile returns the record of a tag if another request has renewed it since known was read.
func (t *Tags) refreshedMeanwhile(req Request, known store.Result) (store.Result, bool) {
	current := t.records.Known(req)
	isFresh := current.Exists() && t.freshnessOf(req, current.AsOf) == fresh
	if !isFresh || req.Asking && !current.AsOf.After(known.AsOf) {
		return store.Result{}, false
	}
	current.From = store.FromUpstream
	return comparedWith(current, known), true
}

// SetHere is the reason for a tag whose digest comes from a push or a rollback rather than from its registry.
var SetHere = &content.Reason{Cause: content.TagSetHere}

// settle decides whether the known digest of a tag is served although its revalidation has failed. If so, the error is nil, and there
// is a reason unless the registry is merely unavailable. It writes nothing, so dry runs use it too.
func (t *Tags) settle(req Request, known store.Result, mayBeStale bool, failure error) (*content.Reason, error) {
	switch {
	case known.Exists() && t.Vanished.outlives(req, known, failure):
		return whyVanished(errors.Is(failure, content.ErrDenied), time.Time{}), nil
	case content.IsAbsent(failure) && known.Exists() && t.records.IsPushed(req):
		return SetHere, nil
	case content.IsAbsent(failure), errors.Is(failure, content.ErrUnsupported), errors.Is(failure, content.ErrClosed):
		return nil, failure
	case mayBeStale:
		return nil, nil
	case content.IsUnreachable(failure):
		return nil, cmp.Or(t.permissions.Refusals.Last(req.Ref), failure)
	}
	return nil, failure
}

// reportSuccess tells everything that needs to know that the source has responded for a tag.
func (t *Tags) reportSuccess(req Request, known, got store.Result) {
	t.fetcher.EndRegistryBackoff(req)
	t.silent.End(req.Ref.Registry)
	polled, _ := t.polled.Peek(req.Key())
	if got.OnlyForPollers {
		t.polled.Add(req.Key(), got)
	} else {
		t.fetcher.EndBackoff(req)
		t.heldBack.Remove(req.Ref)
	}
	if got.Via != "" { // the member that asked the registry has done the rest
		t.rememberReason(req.Ref, got)
		return
	}
	if !got.Stale() {
		t.Vanished.recordReturned(req.Ref)
		t.rules.Named(req.Ref, got.Digest)
		t.inUse.Resolved(req.Ref, got.Digest)
	}
	if !got.OnlyForPollers {
		t.polled.Remove(req.Key())
		if t.o.Named != nil && req.Caller == "" && req.Ref.Kind == content.KindManifest {
			t.o.Named(req.Ref, got.Desc, got.AsOf)
		}
	}
	if known.Exists() && got.Digest != known.Digest && got.Digest != polled.Digest {
		t.AnnounceMove(req, known.Digest, got.Digest, got.AsOf)
	}
}

// reportRefusal forgets what the source's error has taken back.
func (t *Tags) reportRefusal(req Request, known store.Result, failure error) {
	if !errors.Is(failure, content.ErrNotFound) {
		t.permissions.Revoke(req, failure)
		return
	}
	t.records.Forget(req)
	if known.Exists() {
		t.AnnounceMove(req, known.Digest, Digest{}, t.policy.Now())
	}
}

// reportStale pauses the requests for a tag whose known digest is served despite a failure, and returns that digest.
func (t *Tags) reportStale(ctx context.Context, req Request, known, got store.Result, reason *content.Reason, failure error) store.Result {
	tag := zap.Stringer("ref", req.Ref)
	asOf := zap.Time("as_of", known.AsOf)
	switch {
	case reason.IsVanished():
		t.fetcher.StartBackoff(req, failure)
		t.log.Info("tag is deleted upstream and kept here", tag, asOf)
	case reason == nil:
		if got.Aged == store.Changed {
			t.recordHeldBack(ctx, req, failure)
		}
		known.OnlyForRequester = fetch.IsPersonal(failure)
		if !known.OnlyForRequester {
			t.fetcher.StartBackoff(req, failure)
		}
		level := zap.WarnLevel
		if errors.Is(failure, content.ErrOffline) || known.OnlyForRequester {
			level = zap.DebugLevel // an operator has turned requests off, or no backoff keeps this from repeating with each request
		}
		t.log.Log(level, "serving the last known digest of a tag", tag, asOf, zap.Error(failure))
	}
	known.Reason = cmp.Or(reason, known.Reason)
	return unconfirmed(known)
}

// AnnounceMove calls Options.Moved for a tag that now has another digest, and Options.Replaced if it had one before. A zero digest
// means that the tag did not exist, or no longer does.
func (t *Tags) AnnounceMove(req Request, was, now Digest, asOf time.Time) {
	if !t.policy.IsSharedTag(req) || !t.policy.IsHomeOf(req.Ref) {
		return
	}
	if t.o.Moved != nil {
		t.o.Moved(req.Ref, now, asOf)
	}
	if t.o.Replaced != nil && !was.IsZero() && was != now {
		t.o.Replaced(req.Ref, now)
	}
}

// maxRelayed limits the memory for the reasons that other members have given.
const maxRelayed = 1 << 12

// rememberReason keeps the reason of another member's response, because the tag's record has no place for it.
func (t *Tags) rememberReason(tag Ref, got store.Result) {
	if got.Reason == nil {
		t.relayed.Remove(tag)
		return
	}
	t.relayed.Add(tag, got.Found)
}

// WithRelayedReason returns r with the reason that another member has given for it.
func (t *Tags) WithRelayedReason(tag Ref, r store.Result) store.Result {
	if r.Reason != nil || !t.policy.Clustered() {
		return r
	}
	if told, ok := t.relayed.Peek(tag); ok && told.Digest == r.Digest && told.AsOf.Equal(r.AsOf) {
		r.Reason = told.Reason
	}
	return r
}
