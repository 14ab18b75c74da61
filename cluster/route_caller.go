package cluster

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster/internal/transport"
	"github.com/tidepool-oci/tidepool/cluster/membership"
)

// forCaller handles a request for a registry that gets the client's own login. The login is not sent to other members.
// If one of them has the content, this member only asks the registry whether the client may have it.
func (r *Router) forCaller(ctx context.Context, v *membership.View, q peerRequest) (content.Answer, error) {
	if req := content.RequestOf(ctx, q.ref); req.Caller == cache.Member && req.IsDown {
		return r.forPermittedCaller(ctx, v, q)
	}
	if q.resolve || q.ref.Mutable() || q.corruptRetries > 0 {
		return r.askRegistry(ctx, q)
	}
	authorized := q
	authorized.authorized, authorized.shared = true, r.shares(ctx, q)
	others := without(r.order(v, q.ref), v.Self)
	a, err := r.askAllStored(ctx, others[:min(len(others), maxPreviousOwners)], authorized)
	if err != nil {
		return r.shareForCaller(ctx, v, q)
	}
	if _, err := r.Next.Resolve(ctx, q.ref, content.Whole); err != nil {
		return content.Answer{}, errors.Join(err, a.Body.Close())
	}
	if plan, ok := a.Body.(receiverPlan); ok {
		a.Body, a.Off, a.Checked = r.receive(ctx, v, v.Members[a.Via], q, a.Size, plan), q.want.Off, true
	}
	return a, nil
}

// maxSearched limits how many members are searched for a caller's content during an outage.
const maxSearched = 64

// forPermittedCaller finds stored content for a client whose saved permission the cache has checked, because the registry is down. It looks
// beyond the usual holders: only the member that served a shared layer may know that this repository has it too.
func (r *Router) forPermittedCaller(ctx context.Context, v *membership.View, q peerRequest) (content.Answer, error) {
	q.authorized = true
	now := time.Now()
	others := v.Ring.Among(KeyOf(q.ref), maxSearched, func(m Member) bool {
		return m.Name != v.Self && r.Remotes.clientOf(m).Health.Available(now)
	})
	likely := min(len(others), maxHolders)
	if a, err := r.askDuringOutage(ctx, others[:likely], q); err == nil {
		return a, nil
	}
	return r.askDuringOutage(ctx, others[likely:], q)
}

// errFetchItself ends the body of a member that is the first in the list now. It must fetch the rest from the registry.
var errFetchItself = errors.New("no other member fetches it")

// shareForCaller gets a blob that no member has yet. The first member that asks for it fetches it, with the login of its
// client, and the others get it from this one. The registry is asked whether each of their clients may have it.
func (r *Router) shareForCaller(ctx context.Context, v *membership.View, q peerRequest) (content.Answer, error) {
	order := r.downloaders(v, q.ref)
	if !r.shares(ctx, q) || len(order) == 0 {
		return r.askRegistry(ctx, q)
	}
	owner := order[0]
	plan, err := r.joinReceivers(ctx, v, owner, q.ref)
	if err != nil { // sharing is optional
		return r.askRegistry(ctx, q)
	}
	leave := func() { _, _ = r.tellReceivers(context.WithoutCancel(ctx), owner, q.ref, receiverReport{Left: true}) }
	if plan.Sources[0] == v.Self {
		a, err := r.askRegistry(ctx, q)
		if err != nil || a.Size < minShared {
			leave()
			return a, err
		}
		a.Body = r.lead(ctx, owner, q, a, time.Duration(plan.Every)*time.Millisecond, leave)
		return a, nil
	}
	a, err := r.Next.Resolve(ctx, q.ref, content.Whole)
	if err != nil {
		leave()
		return content.Answer{}, err
	}
	if a.Size < minShared {
		leave()
		return r.askRegistry(ctx, q)
	}
	a.Body, a.Off, a.Via, a.Checked = r.receive(ctx, v, owner, q, a.Size, plan), q.want.Off, owner.Name, true
	return a, nil
}

// joinReceivers asks the owner of a blob who fetches it. All members must ask the same one, so the owner gets its grace.
func (r *Router) joinReceivers(ctx context.Context, v *membership.View, owner Member, ref content.Ref) (receiverPlan, error) {
	join := receiverReport{Join: true}
	if owner.Name == v.Self {
		return r.tellReceivers(ctx, owner, ref, join)
	}
	x, sent := r.Remotes.clientOf(owner), time.Now()
	timeout := x.Timeout(max(x.Health.Timeout(), x.Health.Grace(sent)))
	limited, cancel := context.WithTimeout(transport.WithGrace(ctx, timeout), timeout)
	defer cancel()
	plan, err := r.tellReceivers(limited, owner, ref, join)
	switch {
	case err == nil:
		x.Health.RecordDelivery(true)
	case errors.Is(err, transport.ErrMember) && ctx.Err() == nil:
		x.Health.RecordDelivery(false)
		x.TimedOut(ctx, sent)
	}
	return plan, err
}

// leadingBody is a blob that this member fetches for others too.
type leadingBody struct {
	io.ReadCloser
	closed chan struct{}
	once   sync.Once
}

// lead returns the body of a blob that this member fetches for others too. It reports to the owner until all of them have it.
func (r *Router) lead(ctx context.Context, owner Member, q peerRequest, a content.Answer, every time.Duration, leave func()) io.ReadCloser {
	b := &leadingBody{ReadCloser: a.Body, closed: make(chan struct{})}
	ctx = context.WithoutCancel(ctx)
	r.Sharing.goOn(func(stop context.Context) {
		defer leave()
		doc := receiverReport{Size: a.Size}
		for system.Sleep(stop, every) == nil {
			plan, err := r.tellReceivers(ctx, owner, q.ref, doc)
			select {
			case <-b.closed:
				if err != nil || plan.Others == 0 {
					return
				}
				doc.Got[0] = a.Size
			default:
			}
		}
	})
	return b
}

// Close closes the response. Others still get the blob from this member.
func (b *leadingBody) Close() error {
	b.once.Do(func() { close(b.closed) })
	return b.ReadCloser.Close()
}
