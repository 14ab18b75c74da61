// Package waiting decides how long a request waits for work that it shares with other requests, such as a revalidation or a download.
//
// A registry that hangs must be no worse than one that is down, and one that is only slow must still work. A request is therefore
// answered in up to two passes. In the first, work that is older than Limit fails with ErrOverdue, so the request gets whatever it would
// get in an outage. If that is nothing, the second pass waits for the work, which has continued in the meantime.
package waiting

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// Limit is the age at which shared work is overdue.
const Limit = 15 * time.Second

// memberLimit replaces Limit for a request of another cluster member. That member's own client gives up at Limit, and by then should have
// this member's fallback, which may be the better one.
const memberLimit = Limit - 3*time.Second

func limitOf(ctx context.Context) time.Duration {
	if content.DirectOf(ctx) {
		return memberLimit
	}
	return Limit
}

// ErrOverdue means that a request has stopped waiting for work that continues. It is also a content.ErrUnavailable, so every fallback for
// an outage applies.
var ErrOverdue = fmt.Errorf("%w (no response yet)", content.ErrUnavailable)

// Scope is the state of one request's passes, and the context that they run in. A caller that must not allocate can make it a part of
// another allocation. It must not be reused, because background work may keep the context.
type Scope struct {
	context.Context
	// Until ends the waiting in both passes, for a client that would otherwise leave. It is optional.
	Until time.Time

	isSecondPass atomic.Bool
	hasGivenUp   atomic.Bool // in the current pass
	hasEnded     atomic.Bool
}

// scopeKey is the context key of a *Scope, or of unlimited.
type scopeKey struct{}

type unlimited struct{}

// Value implements context.Context.
func (s *Scope) Value(key any) any {
	if _, ok := key.(scopeKey); ok {
		return s
	}
	return s.Context.Value(key)
}

// scopeOf returns the scope that limits the waits of ctx, or nil.
func scopeOf(ctx context.Context) *Scope {
	if s, ok := ctx.Value(scopeKey{}).(*Scope); ok && !s.hasEnded.Load() {
		return s
	}
	return nil
}

// HasPasses reports whether ctx belongs to a running Answer, which limits its waits.
func HasPasses(ctx context.Context) bool { return scopeOf(ctx) != nil }

// Answer runs the passes of a request. Within another call of Answer it calls pass only once, because the outer caller may have further
// fallbacks, and repeats the whole request if it has none.
func Answer(ctx context.Context, pass func(context.Context) error) error {
	if scopeOf(ctx) != nil || ctx.Value(scopeKey{}) == (unlimited{}) {
		return pass(ctx)
	}
	return new(Scope).Answer(ctx, pass)
}

// Answer calls pass, and calls it again if it has failed after giving up on overdue work. An error that says that the object is missing
// or denied is an answer like any other.
func (s *Scope) Answer(ctx context.Context, pass func(context.Context) error) error {
	s.Context = ctx
	defer s.hasEnded.Store(true)
	err := pass(s)
	if !s.isUnanswered(err) || s.HasExpired(err) {
		return err
	}
	s.hasGivenUp.Store(false)
	s.isSecondPass.Store(true)
	return pass(s)
}

func (s *Scope) isUnanswered(err error) bool {
	return err != nil && s.hasGivenUp.Load() && !content.IsAbsent(err)
}

// HasExpired reports whether err, the result of Answer, is due to Until.
func (s *Scope) HasExpired(err error) bool {
	return s.isUnanswered(err) && !s.Until.IsZero() && !time.Now().Before(s.Until)
}

// Commit makes the current pass the last one, and lifts its limits. Call it when the response has begun, or when an error is the answer.
func Commit(ctx context.Context) {
	if s := scopeOf(ctx); s != nil {
		s.hasGivenUp.Store(false)
		s.hasEnded.Store(true)
	}
}

// IsProvisional reports whether a second pass will follow if the current one ends with err. Such an error is not yet a failure.
func IsProvisional(ctx context.Context, err error) bool {
	s := scopeOf(ctx)
	return s != nil && !s.isSecondPass.Load() && s.isUnanswered(err) && !s.HasExpired(err)
}

// WithoutLimit returns a context whose waits never give up, even in Answer. It is for work that outlives the request of ctx, and for
// callers to whom the result of an outage is useless. A timeout that is passed to Group.Do still applies.
func WithoutLimit(ctx context.Context) context.Context {
	return context.WithValue(ctx, scopeKey{}, unlimited{})
}

// Overdue returns a channel that fires when the request of ctx should stop waiting for work that began at the given time, and return the
// error of GiveUp. The channel is nil if the request waits without a limit.
//
// It is only for work that continues without its waiters. Any other work would start over in the second pass.
func Overdue(ctx context.Context, began time.Time) <-chan time.Time {
	s := scopeOf(ctx)
	if s == nil {
		return nil
	}
	at := s.Until
	if overdue := began.Add(limitOf(ctx)); !s.isSecondPass.Load() && (at.IsZero() || overdue.Before(at)) {
		at = overdue
	}
	if at.IsZero() {
		return nil
	}
	if silence := s.silenceOf(ctx); silence != nil && time.Now().Before(at) {
		overdue := make(chan time.Time, 1)
		afterSilence(silence, at, func() { overdue <- time.Now() })
		return overdue
	}
	return time.After(time.Until(at))
}

// GiveUp returns ErrOverdue, and records that a second pass may succeed where this one fails.
func GiveUp(ctx context.Context) error {
	if s := scopeOf(ctx); s != nil {
		s.hasGivenUp.Store(true)
	}
	return ErrOverdue
}
