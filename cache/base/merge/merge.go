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

	calls callSet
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
	c, joined := g.calls.join(ctx, key, g.CallTimeout, func(ctx context.Context) (any, error) { return fn(ctx) })
	if c == nil {
		return v, false, content.ErrClosed
	}
	result, err := c.wait(ctx, timeout)
	v, _ = result.(V) // nil if the call has not finished
	return v, joined, err
}

// Start calls fn in the background, unless a call for the same key is running.
func (g *Group[K, V]) Start(ctx context.Context, key K, fn func(context.Context) (V, error)) {
	g.calls.join(ctx, key, g.CallTimeout, func(ctx context.Context) (any, error) { return fn(ctx) })
}

// Close cancels the running calls and waits for them.
func (g *Group[K, V]) Close() { g.calls.close() }

// callSet does the work of a Group. It has no type parameters because Go compiles a generic type's methods again in every package that
// can reach an instantiation, even through unexported fields (golang/go#56718), and most packages can reach a dozen groups.
type callSet struct {
	mu      sync.Mutex
	running map[any]*call
	closed  bool
	pending sync.WaitGroup
}

type call struct {
	began  time.Time
	stop   context.CancelFunc
	done   chan struct{}
	result any
	err    error
}

// join returns the running call for a key, or starts one. It returns nil after close.
func (s *callSet) join(ctx context.Context, key any, limit time.Duration, fn func(context.Context) (any, error)) (_ *call, joined bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, false
	}
	if c := s.running[key]; c != nil {
		return c, true
	}
	callCtx, stop := context.WithTimeout(context.WithoutCancel(ctx), cmp.Or(limit, maxCallTime))
	c := &call{began: time.Now(), stop: stop, done: make(chan struct{})}
	if s.running == nil {
		s.running = map[any]*call{}
	}
	s.running[key] = c
	s.pending.Go(func() {
		defer close(c.done)
		defer stop()
		c.result, c.err = fn(callCtx)
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.running, key)
		if s.closed && c.err != nil {
			c.err = content.ErrClosed
		}
	})
	return c, false
}

func (s *callSet) close() {
	s.mu.Lock()
	s.closed = true
	for _, c := range s.running {
		c.stop()
	}
	s.mu.Unlock()
	s.pending.Wait()
}

func (c *call) wait(ctx context.Context, timeout time.Duration) (any, error) {
	var late <-chan time.Time
	if timeout > 0 {
		t := time.NewTimer(time.Until(c.began.Add(timeout)))
		defer t.Stop()
		late = t.C
	}
	select {
	case <-c.done:
		return c.result, c.err
	case <-late:
		return nil, ErrSlow
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}
