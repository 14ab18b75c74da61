package upstream

import (
	"context"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// bandwidthLimiter limits the bytes a second of all downloads together, the most urgent first. A download waits after a
// read, so that the kernel's buffers fill and the sender slows down.
type bandwidthLimiter struct {
	rate func(now time.Time) int64 // bytes per second; 0: as fast as they come

	queue
	credit float64   // bytes that may come at once; negative: that came too early
	at     time.Time // when credit was right
}

const (
	// lineBurst limits what may arrive at once after a pause: a fraction of a second's bytes.
	lineBurst = 50 // a fiftieth
	// lineLook is how often the rate is read again while a download waits, because it depends on the time of day.
	lineLook = time.Second
)

// take accounts for n received bytes, and returns when more may be read.
func (l *bandwidthLimiter) take(ctx context.Context, n int) error {
	if l == nil || n == 0 {
		return nil
	}
	l.mu.Lock()
	if l.addCredit(time.Now()) == 0 {
		l.mu.Unlock()
		return nil
	}
	w := &waiter{bytes: n, urgency: func() content.Urgency { return content.UrgencyOf(ctx) }, since: time.Now(), over: make(chan struct{})}
	l.add(l, w)
	l.mu.Unlock()
	select {
	case <-w.over:
		return nil
	case <-ctx.Done():
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.remove(w) {
		l.credit -= float64(n)
	}
	return context.Cause(ctx)
}

// pass is a method of limit.
func (l *bandwidthLimiter) pass(now time.Time, w *waiter) (at time.Time) {
	if rate := l.addCredit(now); rate > 0 && l.credit <= 0 {
		return now.Add(min(lineLook, time.Duration((1-l.credit)/float64(rate)*float64(time.Second))+time.Microsecond))
	}
	l.credit -= float64(w.bytes)
	return now
}

// addCredit updates the credit and returns the rate. mu must be held.
func (l *bandwidthLimiter) addCredit(now time.Time) int64 {
	rate := l.rate(now)
	if !l.at.IsZero() {
		l.credit += now.Sub(l.at).Seconds() * float64(rate)
	}
	l.credit = min(l.credit, float64(rate/lineBurst))
	l.at = now
	return rate
}

// isBusy reports whether downloads take as much as they may: another connection would not bring more.
func (l *bandwidthLimiter) isBusy() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.addCredit(time.Now()) > 0 && (l.credit <= 0 || len(l.waiting) > 0)
}

// lines are the limiters that apply to an answer.
type lines []*bandwidthLimiter

// take calls take of each limiter.
func (ls lines) take(ctx context.Context, n int) error {
	for _, l := range ls {
		if err := l.take(ctx, n); err != nil {
			return err
		}
	}
	return nil
}
