package fetch

import (
	"context"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/permission"
	"github.com/tidepool-oci/tidepool/cache/waiting"
)

// With access: caller, each member asks the registry for its own clients. If the registry fails or is slow, a caller with a saved grant
// gets the content from another member instead. This member vouches for the caller, whose credentials stay here. The response is not the
// registry's, so it renews no permission.

func (f *Fetcher) sendOrBorrow(ctx context.Context, req Request, want content.Want, call sourceCall) (content.Answer, error) {
	if !f.mayBorrow(req) {
		return f.send(ctx, req, want, call)
	}
	return f.sendHedged(ctx, req, want, call)
}

// sendHedged is separate from sendOrBorrow so that its large frame is not on the stack of every request that waits for its turn.
func (f *Fetcher) sendHedged(ctx context.Context, req Request, want content.Want, call sourceCall) (content.Answer, error) {
	repo := req.About(req.Ref.Repository())
	borrow := func(ctx context.Context) (content.Answer, error) { return f.borrow(ctx, req, want, call) }
	if f.InBackoff(repo) {
		if held, err := borrow(ctx); err == nil {
			return held, nil
		}
	}
	var failure error // of the registry
	send := func(ctx context.Context) (a content.Answer, _ error) {
		a, failure = f.send(ctx, req, want, call)
		return a, failure
	}
	a, err := waiting.Hedge(ctx, BriefWait, send, borrow)
	if err == nil && failure != nil {
		f.StartBackoff(repo, failure)
		f.log.Warn("served by an earlier permission", zap.Stringer("ref", req.Ref), zap.String("member", a.Via), zap.Error(failure))
	}
	return a, err
}

func (f *Fetcher) mayBorrow(req Request) bool {
	if !f.policy.Clustered() || req.Ref.Mutable() || !f.permissions.Callers.MayHaveSavedGrant(req) {
		return false
	}
	return !f.store.Holds(req.Ref.Digest) || !f.permissions.Access.IsConfirmed(req) // otherwise askBriefly serves this member's copy
}

// borrow returns content that another member stores.
func (f *Fetcher) borrow(ctx context.Context, req Request, want content.Want, call sourceCall) (content.Answer, error) {
	if !f.permissions.Callers.HasSavedGrant(req) {
		return content.Answer{}, content.ErrNotHeld
	}
	vouched := Request{Caller: permission.Member, IsDown: true, LiveUrgency: req.LiveUrgency}
	return call.do(vouched.Context(ctx), req.Ref, want)
}
