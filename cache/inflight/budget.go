// Package inflight bounds the memory for content that is passing through the process, so that no number of clients can exhaust it.
//
// Whoever holds more than a small buffer charges it to a Budget, through a Lease. When a budget is used up, further requests wait, and
// leases whose client or registry has stalled are reclaimed for them. A request fails only if that does not help in time.
//
// Sources find the budget in the context of a request (source.go), and package proxy gets it from Cache.DocumentBudget.
package inflight

import (
	"context"
	"fmt"
	"math"
	"runtime/debug"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

const (
	// Free is how many bytes of a document a request may hold without a lease. Nearly all manifests are smaller.
	Free = 32 << 10
	// MaxWait is how long a new request waits for memory. It is shorter than the time that containerd waits for a response header.
	MaxWait = 20 * time.Second

	defaultShare = 128 << 20
	minShare     = 8 << 20
)

// ErrExhausted is the error of a request that has waited for memory in vain, or whose memory was reclaimed.
var ErrExhausted error = exhaustedError{}

type exhaustedError struct{}

func (exhaustedError) Error() string { return "tidepool has no memory left for content in flight" }

// Unwrap lets callers serve what they have cached, as they do when the registry is unavailable.
func (exhaustedError) Unwrap() error { return content.ErrUnavailable }

// Share returns the size of each budget: an eighth of the process's memory limit, or a default if it has none.
func Share() int64 {
	limit := debug.SetMemoryLimit(-1)
	if limit == math.MaxInt64 {
		return defaultShare
	}
	return max(limit/8, minShare)
}

// Budget is an amount of memory that leases share. A request is granted as long as the budget is not exceeded yet, so that even one
// that is larger than the whole budget gets its turn. A nil Budget has no limit.
type Budget struct {
	limit     int64
	stallTime time.Duration

	mu      sync.Mutex
	used    int64
	holders map[*Lease]struct{}
	queue   []*Lease // those that wait, the next one first
	shared  map[*byte]*sharedData
	serial  uint64
}

// NewBudget returns a budget of limit bytes. A lease counts as stalled once it has made no progress for stallTime.
func NewBudget(limit int64, stallTime time.Duration) *Budget {
	return &Budget{limit: limit, stallTime: stallTime, holders: map[*Lease]struct{}{}, shared: map[*byte]*sharedData{}}
}

// Used returns the bytes that are charged now.
func (b *Budget) Used() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.used
}

// IsExceeded reports whether a new request would have to wait.
func (b *Budget) IsExceeded() bool { return b != nil && b.Used() > b.limit }

// Lease is the memory of one transfer. Only one goroutine at a time may grow it. A nil Lease is granted everything.
type Lease struct {
	budget *Budget
	serial uint64
	wake   chan struct{}

	// The budget's mutex guards the rest.
	held        int64
	wanted      int64 // while it is in the queue
	reclaim     func()
	isReclaimed bool
	isReleased  bool
	isPassive   bool // its requests wait or work under leases of their own
	progressed  time.Time
	moved       int64 // bytes since then, see Moved
}

// NewLease returns an empty lease. reclaim is called at most once, without a lock, if the lease has stalled while others wait. It must
// not block, and must lead to Release. If it is nil, the lease is never reclaimed.
func (b *Budget) NewLease(reclaim func()) *Lease {
	if b == nil {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.newLease(reclaim)
}

func (b *Budget) newLease(reclaim func()) *Lease {
	b.serial++
	return &Lease{budget: b, serial: b.serial, reclaim: reclaim}
}

// Grow waits until n more bytes can be charged. It fails with ErrExhausted after MaxWait.
func (l *Lease) Grow(ctx context.Context, n int64) error {
	if l.TryGrow(n) {
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, MaxWait, fmt.Errorf("waited for %v: %w", MaxWait, ErrExhausted))
	defer cancel()
	return l.Await(ctx, n)
}

// Await is Grow without a time limit, for a response that has already begun.
func (l *Lease) Await(ctx context.Context, n int64) error {
	if l.TryGrow(n) {
		return nil
	}
	b := l.budget
	b.enqueue(l, n)
	for {
		stalled, isGranted, isNext := b.poll(l)
		if isGranted {
			return nil
		}
		for _, reclaim := range stalled {
			reclaim()
		}
		var again <-chan time.Time
		if isNext { // one waiter watches for stalls on behalf of all
			again = time.After(b.stallTime / 4)
		}
		select {
		case <-l.wake:
		case <-again:
		case <-ctx.Done():
			b.dequeue(l)
			return context.Cause(ctx)
		}
	}
}

// TryGrow charges n more bytes if that is possible without waiting.
func (l *Lease) TryGrow(n int64) bool {
	return l.growIf(n, func(b *Budget) bool { return b.used <= b.limit })
}

// GrowIfSpare is TryGrow for memory that would only make a transfer faster. Half of the budget is kept for what is necessary.
func (l *Lease) GrowIfSpare(n int64) bool {
	return l.growIf(n, func(b *Budget) bool { return b.used+n <= b.limit/2 })
}

// Charge charges n bytes that are already in memory, even beyond the budget. Others then wait for longer.
func (l *Lease) Charge(n int64) {
	l.growIf(n, func(*Budget) bool { return true })
}

func (l *Lease) growIf(n int64, isAllowed func(*Budget) bool) bool {
	if l == nil {
		return true
	}
	b := l.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	if !isAllowed(b) {
		return false
	}
	b.charge(l, n)
	return true
}

// charge adds n bytes to a lease. b.mu must be held.
func (b *Budget) charge(l *Lease, n int64) {
	if l.isReleased {
		return
	}
	if l.held == 0 {
		l.progressed = time.Now()
	}
	l.held += n
	b.used += n
	b.holders[l] = struct{}{}
}

// Touch records that the transfer has made progress.
func (l *Lease) Touch() { l.Moved(minProgress) }

// minProgress is what Moved requires within the stall time. A trickle must not hold megabytes while others wait.
const minProgress = 256 << 10

// Moved records that the transfer has sent or received n bytes.
func (l *Lease) Moved(n int64) {
	if l == nil {
		return
	}
	l.budget.mu.Lock()
	defer l.budget.mu.Unlock()
	l.moved += n
	if l.moved >= minProgress {
		l.moved = 0
		l.progressed = time.Now()
	}
}

// Shrink gives n bytes back.
func (l *Lease) Shrink(n int64) {
	if l == nil {
		return
	}
	l.budget.mu.Lock()
	defer l.budget.mu.Unlock()
	l.budget.refund(l, n)
}

// Release gives everything back. Nothing is charged to the lease afterwards.
func (l *Lease) Release() {
	if l == nil {
		return
	}
	l.budget.mu.Lock()
	defer l.budget.mu.Unlock()
	l.isReleased = true
	l.budget.refund(l, l.held)
}

// refund takes up to n bytes from a lease, and passes them on to those that wait. b.mu must be held.
func (b *Budget) refund(l *Lease, n int64) {
	n = min(n, l.held)
	l.held -= n
	b.used -= n
	if l.held == 0 {
		delete(b.holders, l)
	}
	b.grant()
}
