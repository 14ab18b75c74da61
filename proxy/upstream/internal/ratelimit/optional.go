package ratelimit

import (
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/internal/fair"
)

// A request that was sent counts for a whole window, so ordering the queue is not enough to protect the pulls of new images. Requests that can
// wait, or whose result the cache can stand in for, stop before the limit is reached. With 100 requests a minute:
//
//	sent in the last minute  what stops
//	50                       optional requests, except for 10 a minute
//	67                       background work
//	75                       those 10 as well
//
// The 10 keep other traffic from postponing every revalidation indefinitely. Without a configured rate, the same applies to the rate at which
// the endpoint has last banned this process.

const (
	// scarceFor is how long optional requests yield after a 429.
	scarceFor = time.Hour
	// retryWithin is when a client that has given up at a full window is expected back. The kubelet's first backoff is ten seconds.
	retryWithin = 15 * time.Second
	// banRemembered is how long the rate of a ban limits the requests that cost nothing to omit: see hasHeadroom.
	banRemembered = 24 * time.Hour

	// A pause is a ban if it is too long for clients to wait out. The requests of the window before it are taken for the limit, unless they are
	// so few that other hosts behind the same address must have caused it.
	shortestBan = 10 * time.Second
	banWindow   = time.Minute
	minBanRate  = minLearnedRate * 60
)

// optionalBudget is what a schedule remembers for optional requests.
type optionalBudget struct {
	beyondHalf    []time.Time // when one was admitted although half of the rate was used
	reservedUntil time.Time   // see reserveForRetry

	sentBeforeThrottle int
	bannedAbove        Rate
	bannedUntil        time.Time
}

func (s *schedule) recordBan() {
	if s.pausedUntil.Sub(s.firstThrottle) >= shortestBan {
		s.optional.bannedAbove = Rate{max(minBanRate, s.optional.sentBeforeThrottle), banWindow}
		s.optional.bannedUntil = s.pausedUntil
	}
}

// ceiling returns the configured rate, or else that of a ban within some period; zero: there is neither.
func (s *schedule) ceiling(now time.Time, period time.Duration) Rate {
	if s.configured.Requests == 0 && now.Sub(s.optional.bannedUntil) < period {
		return s.optional.bannedAbove
	}
	return s.configured
}

// admitOptional returns an error if an optional request has to be deferred.
func (l *Limiter) admitOptional(client fair.Client) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	s, now := &l.schedule, time.Now()
	s.prune(now)
	limit, used := s.ceiling(now, scarceFor).Requests, len(s.sent)+len(l.waiting)+1
	switch {
	case limit == 0, now.Before(s.pausedUntil): // the queue reports a pause, which concerns all requests
	case 2*used <= limit && l.hasHalfOfShare(client, now):
	case used <= limit-limit/4 && len(s.optional.beyondHalf) < max(1, limit/10):
		s.optional.beyondHalf = append(s.optional.beyondHalf, now)
	default:
		return l.deferral()
	}
	return nil
}

// reserveForRetry keeps optional requests out of the room that opens after a client has met a full window. That client may be backing off
// just then, so the window would look idle.
func (s *schedule) reserveForRetry(now time.Time) {
	if limit := s.configured; limit.Requests > 0 && len(s.sent) >= limit.Requests {
		s.optional.reservedUntil = s.next(now, content.Interactive, 0).Add(retryWithin)
	}
}

func (l *Limiter) isReserved() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Now().Before(l.schedule.optional.reservedUntil)
}

func (l *Limiter) deferral() error {
	return &content.LimitedError{
		Registry: l.policy.Registry, Of: content.LimitOnRequests, Personal: true, Deferred: true, Detail: "the rest is kept for uncached images",
	}
}

// payerOfOptional returns whose share an optional request counts against. A node must not lose its share to revalidations that it has not
// asked for. Bots cause theirs on purpose, and configured shares say who pays.
func (l *Limiter) payerOfOptional(client fair.Client) fair.Client {
	if client.Class == fair.Ordinary && len(l.policy.Shares) == 0 {
		return fair.Client{Class: fair.Background}
	}
	return client
}

// hasHalfOfShare reports whether a client would still have half of what it may send.
func (l *Limiter) hasHalfOfShare(client fair.Client, now time.Time) bool {
	if client.Class == fair.Background || !l.IsConfigured() {
		return true
	}
	demand, limit := l.policy.Demand(client, now), l.divisible()
	return 2*l.ledger.Available(demand, limit, now) > new(fair.Ledger).Available(demand, limit, now)
}

// hasHeadroom reports whether no request is waiting, and at least half of the rate is unused. A learned rate has no headroom, since it was
// just exceeded.
func (l *Limiter) hasHeadroom(now time.Time) bool {
	s := &l.schedule
	s.prune(now)
	if len(l.waiting) > 0 || s.learnedRate(now) > 0 || now.Before(s.pausedUntil) {
		return false
	}
	limit := s.ceiling(now, banRemembered).Requests
	return limit == 0 || 2*(len(s.sent)+1) <= limit
}

// Scarcity returns how expensive requests are. It includes the pauses that the endpoint has imposed on other members.
func (l *Limiter) Scarcity() content.Scarcity {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch now := time.Now(); {
	case !l.hasHeadroom(now):
		return content.Exhausted
	case now.Sub(l.schedule.pausedUntil) < scarceFor:
		return content.Scarce
	case l.IsConfigured():
		return content.Metered
	}
	return content.Plentiful
}
