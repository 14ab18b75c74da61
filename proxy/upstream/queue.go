package upstream

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// queue has those who wait for a limit. The most urgent may pass first, of those the ones whose clients have spent little, and of
// those the one that has waited longest.
type queue struct {
	mu      sync.Mutex // guards all below, and the state of the limit
	waiting []*waiter  // by the time since when they wait
	timer   *time.Timer
}

type waiter struct {
	urgency func() content.Urgency // which may change while it waits
	level   int                    // see turn
	since   time.Time
	over    chan struct{} // closed when it may pass, or when it no longer makes sense to wait

	bytes int       // that were read, for a limit on those
	last  time.Time // when a request waits no longer
	sent  time.Time // when a request could be sent; zero: not yet
}

// byPriority orders waiters, except by their time.
func byPriority(a, b *waiter) int {
	return cmp.Or(cmp.Compare(a.urgency(), b.urgency()), cmp.Compare(a.level, b.level))
}

// limit decides when waiters pass. The queue's mutex is held.
type limit interface {
	// pass lets w pass if it may, and else returns when it may if no other is before it.
	pass(now time.Time, w *waiter) (at time.Time)
}

// add adds w, which passes at once if it may. mu must be held.
func (q *queue) add(l limit, w *waiter) {
	i, _ := slices.BinarySearchFunc(q.waiting, w.since, func(o *waiter, since time.Time) int {
		if o.since.After(since) {
			return 1
		}
		return -1 // behind those that wait as long
	})
	q.waiting = slices.Insert(q.waiting, i, w)
	q.serve(l)
}

// remove removes w and reports whether it was waiting. mu must be held.
func (q *queue) remove(w *waiter) bool {
	i := slices.Index(q.waiting, w)
	if i >= 0 {
		q.waiting = slices.Delete(q.waiting, i, i+1)
	}
	return i >= 0
}

// serve lets those pass that may, and sets a timer for the next. mu must be held.
func (q *queue) serve(l limit) {
	if q.timer != nil {
		q.timer.Stop()
	}
	now := time.Now()
	for len(q.waiting) > 0 {
		w := slices.MinFunc(q.waiting, byPriority) // the first of them
		if at := l.pass(now, w); at.After(now) {
			q.timer = time.AfterFunc(at.Sub(now), func() {
				q.mu.Lock()
				defer q.mu.Unlock()
				q.serve(l)
			})
			return
		}
		q.remove(w)
		close(w.over)
	}
}
