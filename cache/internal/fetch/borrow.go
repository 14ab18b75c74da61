package fetch

import (
	"context"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/permission"
)

// With access: caller, each member asks the registry for its own clients. If the registry fails or is slow, a caller with a saved grant
// gets the content from another member instead. This member vouches for the caller, whose credentials stay here. The response is not the
// registry's, so it renews no permission.

func (f *Fetcher) sendOrBorrow(ctx context.Context, req Request, want content.Want, call sourceCall) (content.Answer, error) {
	if !f.mayBorrow(req) {
		return f.send(ctx, req, want, call)
	}
	repo := req.For(req.Ref.Repository())
	if f.InBackoff(repo) {
		if held := f.borrow(ctx, req, want, call); held != nil {
			return *held, nil
		}
	}
	sending, giveUp := context.WithCancel(ctx) // unless it is given up, it ends with ctx, because the response's body needs it
	borrowed := make(chan *content.Answer, 1)
	slow := time.AfterFunc(BriefWait, func() {
		held := f.borrow(ctx, req, want, call)
		if held != nil {
			giveUp()
		}
		borrowed <- held
	})
	a, err := f.send(sending, req, want, call)
	var held *content.Answer
	if !slow.Stop() {
		held = <-borrowed
	} else if content.IsUnreachable(err) {
		held = f.borrow(ctx, req, want, call)
	}
	switch {
	case held == nil:
		return a, err
	case content.IsAbsent(err):
		closeBody(*held)
		return a, err
	case err == nil:
		closeBody(a)
	default:
		f.StartBackoff(repo, err)
		f.log.Warn("served by an earlier permission", zap.Stringer("ref", req.Ref), zap.String("member", held.Via), zap.Error(err))
	}
	return *held, nil
}

func (f *Fetcher) mayBorrow(req Request) bool {
	if !f.policy.Clustered() || req.Ref.Mutable() || !f.permissions.Callers.MayHaveSavedGrant(req) {
		return false
	}
	return !f.store.Holds(req.Ref.Digest) || !f.permissions.Access.IsConfirmed(req) // otherwise askBriefly serves this member's copy
}

// borrow returns content that another member stores, or nil.
func (f *Fetcher) borrow(ctx context.Context, req Request, want content.Want, call sourceCall) *content.Answer {
	if !f.permissions.Callers.HasSavedGrant(req) {
		return nil
	}
	vouched := Request{Caller: permission.Member, IsDown: true, LiveUrgency: req.LiveUrgency}
	a, err := call.do(vouched.Context(ctx), req.Ref, want)
	if err != nil {
		return nil
	}
	return &a
}

func closeBody(a content.Answer) {
	if a.Body != nil {
		_ = a.Body.Close() // nothing was read from it
	}
}
