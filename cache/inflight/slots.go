package inflight

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// SlotQueue counts the downloads that wait for one of a registry's download slots. A download that cannot be stored holds its slot for as
// long as its client takes to read it, so it has to know when to give way. It travels in the context of the downloads' requests.
type SlotQueue struct {
	mu      sync.Mutex
	waiting map[string]*slotWaiters // by registry
}

type slotWaiters struct {
	count      int
	promised   int // slots that are being given up for them
	promisedAt time.Time
}

type slotKey struct{}

type slotRequest struct {
	queue    *SlotQueue
	registry string
	queued   *atomic.Int32
}

// With returns the context for a download from a registry. queued counts its requests that wait for a slot.
func (q *SlotQueue) With(ctx context.Context, registry string, queued *atomic.Int32) context.Context {
	return context.WithValue(ctx, slotKey{}, slotRequest{q, registry, queued})
}

// AwaitSlot records that the download of ctx is waiting for a slot, until done is called.
func AwaitSlot(ctx context.Context) (done func()) {
	r, ok := ctx.Value(slotKey{}).(slotRequest)
	if !ok {
		return func() {}
	}
	r.queue.add(r.registry, 1)
	r.queued.Add(1)
	return func() {
		r.queue.add(r.registry, -1)
		r.queued.Add(-1)
	}
}

func (q *SlotQueue) add(registry string, n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.waiting == nil {
		q.waiting = map[string]*slotWaiters{}
	}
	w := cmp.Or(q.waiting[registry], &slotWaiters{})
	q.waiting[registry] = w
	w.count += n
	if n < 0 {
		w.promised = max(0, w.promised+n)
	}
	if w.count == 0 {
		delete(q.waiting, registry)
	}
}

// Yield reports whether a waiting download still needs a slot. If so, the caller must give up its own.
func (q *SlotQueue) Yield(registry string) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	w := q.waiting[registry]
	if w == nil {
		return false
	}
	if time.Since(w.promisedAt) > time.Second { // a download from another member or a bucket had no slot to give up
		w.promised = 0
	}
	if w.promised >= w.count {
		return false
	}
	w.promised++
	w.promisedAt = time.Now()
	return true
}
