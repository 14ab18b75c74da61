package ratelimit

import (
	"context"
	"time"
)

// Bandwidth is a token bucket that limits the bytes per second of several downloads together, the most urgent first. A download waits after
// each read, so that the kernel's buffers fill up and the sender slows down.
type Bandwidth struct {
	rate func(now time.Time) int64

	queue
	credit   float64 // bytes that may arrive without a wait; negative if some have arrived too early
	refilled time.Time
}

const (
	// burstsPerSecond limits what may arrive at once after a pause to a fiftieth of a second's bytes.
	burstsPerSecond = 50

	// rateRefresh is how often a waiting download reads the rate again, because that may depend on the time of day.
	rateRefresh = time.Second
)

// NewBandwidth returns a limit of rate bytes per second. While rate returns 0, there is no limit.
func NewBandwidth(rate func(now time.Time) int64) *Bandwidth {
	b := &Bandwidth{rate: rate}
	b.admit = b.charge
	return b
}

// Wait accounts for n bytes that were received, and returns when more may be read.
func (b *Bandwidth) Wait(ctx context.Context, n int) error {
	if n == 0 {
		return nil
	}
	b.mu.Lock()
	if b.refill(time.Now()) == 0 {
		b.mu.Unlock()
		return nil
	}
	w := &waiter{ctx: ctx, bytes: n, since: time.Now(), done: make(chan struct{})}
	b.add(w)
	b.mu.Unlock()
	select {
	case <-w.done:
		return nil
	case <-ctx.Done():
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.remove(w) {
		b.credit -= float64(n)
	}
	return context.Cause(ctx)
}

// IsSaturated reports whether the downloads use the whole limit, so that another connection would gain nothing.
func (b *Bandwidth) IsSaturated() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.refill(time.Now()) > 0 && (b.credit <= 0 || len(b.waiting) > 0)
}

func (b *Bandwidth) charge(now time.Time, w *waiter) time.Time {
	if rate := b.refill(now); rate > 0 && b.credit <= 0 {
		untilPositive := time.Duration((1-b.credit)/float64(rate)*float64(time.Second)) + time.Microsecond
		return now.Add(min(rateRefresh, untilPositive))
	}
	b.credit -= float64(w.bytes)
	return now
}

// refill adds the credit that has accrued, and returns the current rate.
func (b *Bandwidth) refill(now time.Time) int64 {
	rate := b.rate(now)
	if !b.refilled.IsZero() {
		b.credit += now.Sub(b.refilled).Seconds() * float64(rate)
	}
	b.credit = min(b.credit, float64(rate/burstsPerSecond))
	b.refilled = now
	return rate
}
