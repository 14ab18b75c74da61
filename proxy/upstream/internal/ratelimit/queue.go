package ratelimit

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// queue holds the callers that wait for a limit. It admits the most urgent first, then those whose clients have sent little, and then the
// one that has waited longest.
type queue struct {
	// admit charges a waiter to the limit and returns a time that is not after now. If the limit has no room, it returns when it will have.
	admit func(now time.Time, w *waiter) time.Time

	mu      sync.Mutex // also guards the state of the limit; the methods below require it
	waiting []*waiter  // the longest waiting first
	timer   *time.Timer
}

type waiter struct {
	ctx     context.Context // has its urgency, which may change while it waits
	urgency content.Urgency // as last read from ctx
	level   int             // see turn
	since   time.Time
	done    chan struct{} // closed when it is admitted, or when waiting has become pointless

	bytes    int       // what a download has received
	deadline time.Time // when a request stops waiting
	admitted time.Time // when a request was admitted
}

// updateUrgencies reads each waiter's context once, which is too slow to do for every comparison.
func updateUrgencies(waiters ...*waiter) {
	for _, w := range waiters {
		w.urgency = content.UrgencyOf(w.ctx)
	}
}

func byPriority(a, b *waiter) int {
	return cmp.Or(cmp.Compare(a.urgency, b.urgency), cmp.Compare(a.level, b.level))
}

// add queues a waiter, and admits it immediately if the limit has room.
func (q *queue) add(w *waiter) {
	i, _ := slices.BinarySearchFunc(q.waiting, w.since, func(other *waiter, since time.Time) int {
		if other.since.After(since) {
			return 1
		}
		return -1 // It goes behind those that have waited equally long.
	})
	q.waiting = slices.Insert(q.waiting, i, w)
	q.dispatch()
}

// remove reports whether w was still waiting.
func (q *queue) remove(w *waiter) bool {
	i := slices.Index(q.waiting, w)
	if i >= 0 {
		q.waiting = slices.Delete(q.waiting, i, i+1)
	}
	return i >= 0
}

// recheckUrgency bounds how long a client waits behind the limit of background work, after it has joined a prefetch that is queued.
const recheckUrgency = 100 * time.Millisecond

// dispatch admits as many waiters as the limit has room for, and sets a timer for the next one.
func (q *queue) dispatch() {
	if q.timer != nil {
		q.timer.Stop()
	}
	now := time.Now()
	updateUrgencies(q.waiting...)
	for len(q.waiting) > 0 {
		next := slices.MinFunc(q.waiting, byPriority)
		if at := q.admit(now, next); at.After(now) {
			wait := at.Sub(now)
			if next.urgency != content.Interactive {
				wait = min(wait, recheckUrgency)
			}
			q.timer = time.AfterFunc(wait, func() {
				q.mu.Lock()
				defer q.mu.Unlock()
				q.dispatch()
			})
			return
		}
		q.remove(next)
		close(next.done)
	}
}
