// Package waiting is for servers and sources that have fallbacks of their own around a cache, and want them to apply when a registry hangs.
//
// A request is answered in up to two passes. In the first, the cache treats work that is older than Limit as an outage, so the request gets
// whatever it would get then. If that is nothing, the second pass waits for the work, which has continued in the meantime. Cache.Open and
// Cache.Stat do this by themselves. Only a caller that tries something else after their errors needs Answer.
package waiting

import (
	"context"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/waiting"
)

// Limit is the age at which work is overdue.
const Limit = waiting.Limit

// Answer calls pass, and calls it again if it has failed after giving up on overdue work. Within another Answer it calls pass only once,
// because the outer caller may have further fallbacks.
func Answer(ctx context.Context, pass func(context.Context) error) error {
	return waiting.Answer(ctx, pass)
}

// Scope is Answer for the outermost caller, with a deadline and without an allocation of its own. The zero value is ready for one use.
type Scope struct{ scope waiting.Scope }

// Answer runs the passes. Unless until is zero, neither waits beyond that time, although the work continues.
func (s *Scope) Answer(ctx context.Context, until time.Time, pass func(context.Context) error) error {
	s.scope.Until = until
	return s.scope.Answer(ctx, pass)
}

// HasExpired reports whether err, the result of Answer, is due to its deadline.
func (s *Scope) HasExpired(err error) bool { return s.scope.HasExpired(err) }

// IsProvisional reports whether a second pass will follow if the current one ends with err.
func IsProvisional(ctx context.Context, err error) bool { return waiting.IsProvisional(ctx, err) }

// Commit makes the current pass the last one, and lifts its limits. Call it when the response has begun.
func Commit(ctx context.Context) { waiting.Commit(ctx) }

// WithoutLimit returns a context whose requests wait for as long as the source does, because the result of an outage is useless to them.
// Limit still applies to the permission for stored content that would be served in an outage.
func WithoutLimit(ctx context.Context) context.Context { return waiting.WithoutLimit(ctx) }

// Hedge is for a source's fallback, because a source never sees the passes. It calls primary, and also calls fallback if primary is unreachable or
// has not responded after the delay. The first response wins, and the other call is canceled. Errors of the fallback are ignored.
func Hedge(ctx context.Context, delay time.Duration, primary, fallback func(context.Context) (content.Answer, error)) (content.Answer, error) {
	return waiting.Hedge(ctx, delay, primary, fallback)
}
