package transport

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptrace"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster/membership"
)

// A member that has not responded after watchInterval is probed, and again at this interval. It must answer the probe within watchTimeout,
// or its usual response time if that is longer. A request may meet a frozen member twice, and clients should wait three seconds at most.
const watchInterval, watchTimeout = 300 * time.Millisecond, time.Second

// Watcher lets a request take as long as its member shows that it runs. A connection to a frozen or partitioned member stays open, so
// the request would not fail by itself.
type Watcher struct {
	// Cancel ends the request. It must be called in any case.
	Cancel context.CancelCauseFunc

	pool   *Pool
	member membership.Member
	caller context.Context
	silent func(member string)
	sent   atomic.Bool // the request has got a connection
	active atomic.Bool // the member has taken bytes of it since the last look

	mu    sync.Mutex // guards timer
	timer *time.Timer
}

// Watch returns the context for a request to a member. End calls silent if the member has not responded.
func (r *Pool) Watch(ctx context.Context, m membership.Member, silent func(member string)) (context.Context, *Watcher) {
	w := &Watcher{pool: r, member: m, caller: ctx, silent: silent}
	ctx, w.Cancel = context.WithCancelCause(ctx)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.timer = time.AfterFunc(watchInterval, w.look)
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { w.sent.Store(true) }}), w
}

func (w *Watcher) look() {
	runs := w.active.Swap(false) || w.runs() || w.active.Load()
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.timer == nil:
	case runs:
		w.timer.Reset(watchInterval)
	default:
		w.Cancel(ErrTimeout)
	}
}

// runs reports whether the member answers a probe. Concurrent requests share one, so it does not end with this request.
func (w *Watcher) runs() bool {
	x := w.pool.Client(w.member)
	runs, _, _ := w.pool.probing.Do("runs "+w.member.Name, func() (any, error) {
		return x.respondsWithin(context.WithoutCancel(w.caller), max(watchTimeout, x.Health.Timeout())), nil
	})
	return runs.(bool)
}

// Progress records that the member has taken bytes of the request. On a saturated link, a probe may take long.
func (w *Watcher) Progress() { w.active.Store(true) }

// Stop stops watching, because the member has begun to respond.
func (w *Watcher) Stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.timer != nil {
		w.timer.Stop()
		w.timer = nil
	}
}

// End stops watching, and returns the error of the request.
func (w *Watcher) End(err error) error {
	w.Stop()
	if errors.Is(err, content.ErrClosed) {
		err = fmt.Errorf("%w: %s is closing", ErrMember, w.member.Name)
	}
	if errors.Is(err, ErrMember) && w.caller.Err() == nil {
		w.silent(w.member.Name)
	}
	if err != nil && !w.sent.Load() {
		return fmt.Errorf("%w: %w", ErrNotSent, err)
	}
	return err
}
