package cluster

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster/internal/transport"
	"github.com/tidepool-oci/tidepool/cluster/membership"
)

// A rollout consists of new connections on full links, where one lost packet makes an owner miss the usual timeout. If a single member then
// asked the next one on the ring, that one would cancel its own transfer from the owner, and download the layer again. So an owner keeps
// its blobs until it has failed, or has been silent for transport.GraceTime. That delays only downloads: after the usual timeout, a stored
// copy at another member is as good as the owner's.

// grace is the extra time that an owner gets for one request.
type grace struct {
	length  time.Duration
	overdue func() // is called in a goroutine of its own after the usual timeout
}

func (q peerRequest) opensBlob() bool { return q.ref.Kind == content.KindBlob && !q.resolve }

// downloaders is order for the question who downloads an object. For a blob, it keeps the members that are still in their grace.
func (r *Router) downloaders(v *membership.View, ref content.Ref) []Member {
	if ref.Kind != content.KindBlob {
		return r.order(v, ref)
	}
	now := time.Now()
	return v.Ring.Among(KeyOf(ref), membership.MaxSkipped+1, func(m Member) bool {
		if m.Name == v.Self {
			return true
		}
		health := &r.Remotes.clientOf(m).Health
		return health.Available(now) || health.Grace(now) > 0
	})
}

// askWithGrace asks the owner of a blob for it, and takes a stored copy from another member if that comes first.
func (r *Router) askWithGrace(ctx context.Context, v *membership.View, owner Member, q peerRequest) (content.Answer, error) {
	length := r.Remotes.clientOf(owner).Health.Grace(time.Now())
	if length == 0 {
		return r.askShared(ctx, v, owner, q)
	}
	waiting, stopWaiting := context.WithCancel(ctx)
	looking, stopLooking := context.WithCancel(ctx)
	var first sync.Once
	var stored *content.Answer
	graced := q
	graced.usualTimeout = r.Remotes.clientOf(owner).Health.Timeout()
	graced.grace = &grace{length, func() {
		a, ok := r.askForCopy(looking, v, owner, q)
		if !ok {
			return
		}
		first.Do(func() {
			stored = &a
			stopWaiting()
		})
		if stored == nil {
			_ = a.Body.Close() // the owner was faster
		}
	}}
	a, err := r.askShared(waiting, v, owner, graced)
	first.Do(stopLooking)
	if stored == nil {
		return a, err
	}
	if err == nil {
		_ = a.Body.Close()
	}
	return *stored, nil
}

// askForCopy asks the members that would have a stored blob if its owner were gone.
func (r *Router) askForCopy(ctx context.Context, v *membership.View, owner Member, q peerRequest) (a content.Answer, ok bool) {
	if q.corruptRetries > 0 { // any of them may have sent the corrupt bytes
		return a, false
	}
	if a, ok := r.askKeepers(ctx, q); ok {
		return a, true
	}
	others := without(r.order(v, q.ref, owner.Name), v.Self)
	a, err := r.askAllStored(ctx, others[:min(len(others), maxHolders-1)], q)
	return a, err == nil
}

type lookupTimeoutKey struct{}

// withLookupTimeout limits how long an owner waits for other members to say whether they have stored a blob. The grace is for the owner's own
// link. Without this limit, it would also make clients wait for each member with a slow disk.
func withLookupTimeout(ctx context.Context, timeout time.Duration) context.Context {
	if timeout == 0 {
		return ctx
	}
	return context.WithValue(ctx, lookupTimeoutKey{}, timeout)
}

// lookupLimit returns the longest timeout for the first response to a request.
func lookupLimit(ctx context.Context, q peerRequest) time.Duration {
	if limit, ok := ctx.Value(lookupTimeoutKey{}).(time.Duration); ok && q.want.HeldOnly {
		return limit
	}
	return math.MaxInt64
}

// responseTimer is the timeout for a member's response, which does not expire within a grace.
type responseTimer struct {
	expiry    *transport.Timer
	usual     *transport.Timer // nil: there is no grace, or it is known to be overdue
	graceEnds time.Time
}

func (x peerClient) startTimer(ctx context.Context, timeout time.Duration, g *grace, expired func()) responseTimer {
	if g == nil {
		return responseTimer{expiry: x.AfterFunc(timeout, expired)}
	}
	sent := time.Now()
	t := responseTimer{expiry: x.AfterFunc(max(timeout, g.length), expired), graceEnds: sent.Add(g.length)}
	if !x.Health.Available(sent) {
		go g.overdue()
		return t
	}
	t.usual = x.AfterFunc(timeout, func() {
		x.TimedOut(ctx, sent) // other requests pass over the member, and later ones for its blobs get only the rest of the grace
		g.overdue()
	})
	return t
}

// Restart begins another timeout, and returns false if it is too late for that.
func (t responseTimer) Restart(d time.Duration) bool {
	if t.usual != nil {
		t.usual.Restart(d)
	}
	return t.expiry.Restart(max(d, time.Until(t.graceEnds)))
}

// Stop ends the timeout for good.
func (t responseTimer) Stop() {
	if t.usual != nil {
		t.usual.Stop()
	}
	t.expiry.Stop()
}
