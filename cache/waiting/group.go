package waiting

import (
	"context"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/merge"
)

// Group is a merge.Group for requests to a source. Its waiters give up on overdue calls, and the calls themselves never do.
type Group[K comparable, V any] struct {
	// All groups share this instantiation, and leave the work to a function without type parameters. Go would otherwise compile both again
	// for each group in every package that can reach it (golang/go#56718).
	merge.Group[any, any]
}

// Do is merge.Group.Do, but returns ErrOverdue when it stops waiting. A timeout is for a caller that can do without the result: it replaces
// the limits of ctx, and does not lead to a second pass.
func (g *Group[K, V]) Do(ctx context.Context, key K, timeout time.Duration, fn func(context.Context) (V, error)) (v V, joined bool, err error) {
	result, joined, err := do(ctx, &g.Group, key, timeout, func(ctx context.Context) (any, error) { return fn(ctx) })
	v, _ = result.(V) // nil if the call has not finished
	return v, joined, err
}

func do(ctx context.Context, calls *merge.Group[any, any], key any, timeout time.Duration,
	fn func(context.Context) (any, error)) (result any, joined bool, err error) {
	s := scopeOf(ctx)
	isLimitedByScope := s != nil && timeout == 0
	if isLimitedByScope && !s.isSecondPass.Load() {
		timeout = limitOf(ctx)
	}
	waiter := WithoutLimit(ctx) // the call inherits this context's values, but not its deadline
	if isLimitedByScope && !s.Until.IsZero() {
		var cancel context.CancelFunc
		waiter, cancel = context.WithDeadlineCause(waiter, s.Until, merge.ErrSlow)
		defer cancel()
	}
	if isLimitedByScope && s.silenceOf(ctx) != nil {
		var cancel context.CancelCauseFunc
		waiter, cancel = context.WithCancelCause(waiter)
		defer cancel(nil)
		afterSilence(s.silenceOf(ctx), time.Now().Add(timeout), func() { cancel(merge.ErrSlow) })
	}
	result, joined, err = calls.Do(waiter, key, timeout, fn)
	switch {
	case err != merge.ErrSlow:
		return result, joined, err
	case isLimitedByScope:
		return result, joined, GiveUp(ctx)
	}
	return result, joined, ErrOverdue
}

// Start calls fn in the background, unless a call for the same key is running.
func (g *Group[K, V]) Start(ctx context.Context, key K, fn func(context.Context) (V, error)) {
	g.Group.Start(WithoutLimit(ctx), key, func(ctx context.Context) (any, error) { return fn(ctx) })
}
