// Package merge merges equal requests that run at the same time into one.
package merge

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// Group merges equal requests that run at the same time into one call. The call belongs to the group and not to the
// first request. It continues if that one is canceled. It ends with Close, or after CallTimeout. The zero value is
// ready to use.
type Group[K comparable, V any] struct {
	CallTimeout time.Duration // how long one call may take; 0: two minutes. It must not change after the first call.

	mu      sync.Mutex
	calls   map[K]*call[V]
	closed  bool
	pending sync.WaitGroup
}

type call[V any] struct {
	began  time.Time
	stop   context.CancelFunc
	done   chan struct{}
	answer V
	err    error
}

// maxCallTime limits one request for a tag or a manifest. It is enough for a few megabytes over a very slow connection.
const maxCallTime = 2 * time.Minute

// ErrSlow means that the call took longer than the caller's timeout.
var ErrSlow = errors.New("no response yet")

// Do calls fn and returns its result. If a call for the same key is running, it waits for that one instead, and joined
// is true. It returns ErrSlow when the call is older than timeout. With a timeout of 0 it waits until the call or ctx
// ends. After Close the error is content.ErrClosed.
func (g *Group[K, V]) Do(ctx context.Context, key K, timeout time.Duration,
	fn func(context.Context) (V, error)) (v V, joined bool, err error) {
	g.mu.Lock()
	if g.closed {
		g.mu.Unlock()
		return v, false, content.ErrClosed
	}
	a, joined := g.calls[key]
	if !joined {
		a = g.start(ctx, key, fn)
	}
	g.mu.Unlock()
	var late <-chan time.Time
	if timeout > 0 {
		t := time.NewTimer(time.Until(a.began.Add(timeout)))
		defer t.Stop()
		late = t.C
	}
	select {
	case <-a.done:
		return a.answer, joined, a.err
	case <-late:
		return v, joined, ErrSlow
	case <-ctx.Done():
		return v, joined, context.Cause(ctx)
	}
}

// Start calls fn in the background, unless a call for the same key is running.
func (g *Group[K, V]) Start(ctx context.Context, key K, fn func(context.Context) (V, error)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.calls[key] == nil && !g.closed {
		g.start(ctx, key, fn)
	}
}

// start starts a call. g.mu must be held.
func (g *Group[K, V]) start(ctx context.Context, key K, fn func(context.Context) (V, error)) *call[V] {
	ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), cmp.Or(g.CallTimeout, maxCallTime))
	a := &call[V]{began: time.Now(), stop: stop, done: make(chan struct{})}
	if g.calls == nil {
		g.calls = map[K]*call[V]{}
	}
	g.calls[key] = a
	g.pending.Go(func() {
		defer close(a.done)
		defer stop()
		a.answer, a.err = fn(ctx)
		g.mu.Lock()
		defer g.mu.Unlock()
		delete(g.calls, key)
		if g.closed && a.err != nil {
			a.err = content.ErrClosed
		}
	})
	return a
}

// Close cancels the running calls and waits for them.
func (g *Group[K, V]) Close() {
	g.mu.Lock()
	g.closed = true
	for _, a := range g.calls {
		a.stop()
	}
	g.mu.Unlock()
	g.pending.Wait()
}
