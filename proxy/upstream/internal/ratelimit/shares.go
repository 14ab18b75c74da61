package ratelimit

import (
	"context"
	"math/bits"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/internal/fair"
)

// turn is a request's claim on its client's share of the rate.
type turn struct {
	client fair.Client
	isHeld bool // false while the rate is unlimited, because nothing needs to be divided then
	level  int  // grows with the logarithm of what the client has sent lately; lower levels are admitted first
}

// requestsPerPull is roughly what one image takes. Clients that have sent fewer requests have the same level, so that each can finish its pull.
const requestsPerPull = 16

// awaitShare waits until the client's share of the rate has room for a request. The caller must settle the turn.
func (l *Limiter) awaitShare(ctx context.Context, req Request) (turn, error) {
	for {
		t, retryAt, err := l.takeTurn(req)
		if retryAt.IsZero() {
			return t, err
		}
		if system.Sleep(ctx, time.Until(retryAt)) != nil {
			return turn{}, context.Cause(ctx)
		}
	}
}

// takeTurn returns a turn, a time before the deadline at which the share will have room, or a refusal.
func (l *Limiter) takeTurn(req Request) (t turn, retryAt time.Time, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if !l.schedule.isLimited(now) {
		return turn{}, time.Time{}, nil
	}
	limit := l.divisible()
	demand := l.policy.Demand(req.Client, now)
	verdict := l.ledger.Judge(demand, limit, now)
	isEnforced := limit.Size > 0 && req.Client.Class != fair.Background && !req.IsShared
	if isEnforced && verdict.Rule != fair.Granted {
		if verdict.Until.IsZero() || verdict.Until.After(req.Deadline) {
			return turn{}, time.Time{}, l.policy.Refuse(req.Client, verdict, content.LimitOnRequests, limit.Size)
		}
		return turn{}, verdict.Until, nil
	}
	l.ledger.Hold(req.Client)
	t = turn{client: req.Client, isHeld: true}
	if !demand.IsAlone {
		t.level = bits.Len(uint(verdict.Spent / requestsPerPull))
	}
	return t, time.Time{}, nil
}

// settle ends a turn. l.mu must be held.
func (l *Limiter) settle(t turn, isSent bool) {
	if !t.isHeld {
		return
	}
	l.ledger.Release(t.client)
	if isSent {
		l.ledger.Record(t.client, time.Now(), l.divisible().Window)
	}
}

// divisible returns the rate as package fair takes it. A learned rate has no size that could be divided, so it only orders the queue.
func (l *Limiter) divisible() fair.Limit {
	if rate := l.schedule.configured; rate.Requests > 0 {
		return fair.Limit{Size: rate.Requests, Window: rate.paddedWindow(), Reserve: l.policy.Reserve, Shares: l.policy.Shares}
	}
	return fair.Limit{Window: time.Minute}
}
