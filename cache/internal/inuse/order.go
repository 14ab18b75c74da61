package inuse

import (
	"context"
	"errors"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/system"
)

// Order asks the owner of a part to fetch it.
type Order struct {
	Part Ref   `json:"part"`
	Size int64 `json:"size"`
	// WasEvicted says that the part belongs to an evicted one-off. Only members of release 1.0.0 send such orders.
	WasEvicted bool `json:"was_evicted,omitempty"`
}

// unconfirmed is the owner's reply for a stored part whose permission has not arrived. It has no reason, so that members before 1.3.0
// take it for a success: they stop at the first problem, and would never download the layers that follow.
var unconfirmed = Problem{IsOfOnePart: true}

// order has a part fetched by its owner.
func (u *Tracker) order(ctx context.Context, o Order) Problem {
	if err := system.Sleep(ctx, fetchPause); err != nil {
		return ProblemOf(err)
	}
	if !u.options.HasPulls(o.Part.Registry) {
		return Problem{Reason: RateLimit}
	}
	problem := u.askOwner(ctx, o)
	if problem == unconfirmed {
		problem.Reason = Unavailable
		problem.Detail = "the registry has not confirmed " + o.Part.String()
	}
	return problem
}

func (u *Tracker) askOwner(ctx context.Context, o Order) Problem {
	if u.owns(o.Part) {
		return u.fetch(ctx, o)
	}
	problem, err := u.options.Peers.Fetch(ctx, o)
	if err != nil {
		return Problem{Reason: MemberSilent, Detail: content.OneLine(err.Error())}
	}
	return problem
}

// Fetch carries out another member's order.
func (u *Tracker) Fetch(ctx context.Context, o Order) Problem {
	if err := o.Part.Check(); err != nil || o.Part.Mutable() || o.Size < 0 {
		return Problem{Reason: Unavailable, Detail: "another member's request is invalid"}
	}
	return u.fetch(ctx, o)
}

// fetch gets a part if the plan has room for it, or the permission for it if it is stored already.
func (u *Tracker) fetch(ctx context.Context, o Order) Problem {
	switch u.admit(o) {
	case noRoom:
		return Problem{Reason: NoRoom}
	case unplanned:
		wake(u.wakeTracker)
		return Problem{Reason: Pending}
	}
	wasUnconfirmed := u.isServedUnconfirmed(o.Part)
	problem := u.requestPart(ctx, o.Part)
	if wasUnconfirmed && problem.Reason == "" && u.isServedUnconfirmed(o.Part) { // the request also succeeds if the registry is down or slow
		return unconfirmed
	}
	return problem
}

// isServedUnconfirmed reports whether a part lacks its repository's permission, but would be served in an outage, as public content is.
func (u *Tracker) isServedUnconfirmed(part Ref) bool {
	return u.Answer(Question{Parts: []Ref{part}})[0].Lapsed && u.permissions.ServesIfDown(Request{Ref: part})
}

func (u *Tracker) requestPart(ctx context.Context, part Ref) Problem {
	if part.Kind == content.KindBlob {
		err := u.fetcher.Download(ctx, background(part))
		problem := ProblemOf(err)
		problem.IsOfOnePart = problem.Reason == Unavailable && !affectsRegistry(err)
		return problem
	}
	req := background(part)
	req.Reads = true
	_, err := u.client.Find(ctx, req)
	return ProblemOf(err)
}

// affectsRegistry reports whether an error applies to all of a registry's content. A registry that fails for several blobs soon has its circuit
// opened, which is an OutageError.
func affectsRegistry(err error) bool {
	_, isOutage := errors.AsType[*content.OutageError](err)
	return isOutage || errors.Is(err, content.ErrRefusing) || errors.Is(err, content.ErrOffline)
}

func (u *Tracker) admit(o Order) verdict {
	p := u.plan()
	sums := u.disk.Sums()
	planned := p.missing[o.Part.Digest.Short()]
	switch {
	case u.disk.Holds(o.Part.Digest):
		return keep
	case o.WasEvicted && p.budget.isFull, o.Size > sums.Budget-sums.Pinned:
		return noRoom
	case o.Part.Kind != content.KindBlob:
		return toFetch
	case !u.disk.Scanned.Load():
		return unplanned
	case planned == unplanned && o.Size <= sums.Budget/2-sums.Used: // with so much free space there is no need to wait for the next plan
		return toFetch
	}
	return planned
}
