package transport

import (
	"context"
	"sync"
	"time"
)

// Timeout returns how long to wait for a member where the usual timeout is d.
func (r *Pool) Timeout(d time.Duration) time.Duration {
	if r.MinTimeout == nil {
		return d
	}
	return max(d, r.MinTimeout())
}

// Timer is a timeout that is extended if Pool.MinTimeout grows while it runs. The requests of a burst begin before its load can be measured.
type Timer struct {
	pool *Pool

	mu    sync.Mutex
	timer *time.Timer
	began time.Time // zero: it has expired, or was stopped
	usual time.Duration
}

// AfterFunc calls expired after the timeout whose usual length is d.
func (r *Pool) AfterFunc(d time.Duration, expired func()) *Timer {
	t := &Timer{pool: r, began: time.Now(), usual: d}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.timer = time.AfterFunc(r.Timeout(d), func() {
		if t.expire() {
			expired()
		}
	})
	return t
}

func (t *Timer) expire() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.began.IsZero() {
		return false
	}
	if left := t.pool.Timeout(t.usual) - time.Since(t.began); left > 0 {
		t.timer.Reset(left)
		return false
	}
	t.began = time.Time{}
	return true
}

// Restart begins another timeout, and returns false if it is too late for that.
func (t *Timer) Restart(d time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.began.IsZero() {
		return false
	}
	t.began, t.usual = time.Now(), d
	t.timer.Reset(t.pool.Timeout(d))
	return true
}

// Stop ends the timeout for good.
func (t *Timer) Stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.began = time.Time{}
	t.timer.Stop()
}

// withTimeout is context.WithTimeout with a Timer.
func (r *Pool) withTimeout(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	timer := r.AfterFunc(d, func() { cancel(ErrTimeout) })
	return ctx, func() {
		timer.Stop()
		cancel(nil)
	}
}
