package inuse

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
)

// queue schedules background work on images or repositories, and retries it with exponential backoff. It runs one worker per registry, so
// that a slow registry delays only its own images. It uses the monotonic clock, so a jump of the wall clock does not affect retries.
type queue struct {
	changed chan struct{}

	mu      sync.Mutex
	entries map[Ref]backoff
}

// maxBatchTime is how long a worker should stay with one batch. The next batch may begin with more important images.
const maxBatchTime = time.Minute

func newQueue() *queue { return &queue{changed: make(chan struct{}, 1), entries: map[Ref]backoff{}} }

// Add makes a key due after a delay, and resets its failures.
func (q *queue) Add(key Ref, delay time.Duration) {
	q.update(key, func(b *backoff) { *b = backoff{next: time.Now().Add(delay)} })
}

// Postpone makes a key due after a delay, and keeps its failures.
func (q *queue) Postpone(key Ref, delay time.Duration) {
	q.update(key, func(b *backoff) { b.next = time.Now().Add(delay) })
}

// Fail counts a failure. The delay before the next attempt starts at first, and doubles up to longest.
func (q *queue) Fail(key Ref, first, longest time.Duration) {
	q.update(key, func(b *backoff) { b.fail(first, longest) })
}

func (q *queue) update(key Ref, change func(*backoff)) {
	q.mu.Lock()
	defer q.mu.Unlock()
	b := q.entries[key]
	change(&b)
	q.entries[key] = b
}

// RetrySoon cuts short the backoff of keys whose circumstances have changed. It ignores keys that have not failed.
func (q *queue) RetrySoon(keys ...Ref) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, key := range keys {
		if b := q.entries[key]; b.failures > 0 {
			b.next = time.Now().Add(quietTime)
			q.entries[key] = b
		}
	}
}

// Forget removes keys, along with their backoff.
func (q *queue) Forget(keys ...Ref) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, key := range keys {
		delete(q.entries, key)
	}
}

// Try makes one attempt, and then acts as Forget or Fail. If the key is added again during the attempt, that entry stays as it is, because
// the attempt may have missed the reason for it.
func (q *queue) Try(key Ref, first, longest time.Duration, attempt func(failures int) (isDone bool)) {
	q.mu.Lock()
	b := q.entries[key]
	delete(q.entries, key)
	q.mu.Unlock()
	if attempt(b.failures) {
		return
	}
	b.fail(first, longest)
	q.mu.Lock()
	defer q.mu.Unlock()
	if _, wasAdded := q.entries[key]; !wasAdded {
		q.entries[key] = b
	}
}

// Keys returns the queued keys in no particular order.
func (q *queue) Keys() []Ref {
	q.mu.Lock()
	defer q.mu.Unlock()
	return slices.Collect(maps.Keys(q.entries))
}

// Wake has Run look for work. The other methods do not call it, so that a thousand changes cost one pass over the plan.
func (q *queue) Wake() { system.Wake(q.changed) }

// Run calls work with batches of one registry's keys until ctx ends. pending lists the keys that need work, in the order in which to do it.
// Each of them is due unless the queue has a later time for it.
func (q *queue) Run(ctx context.Context, pending func() []Ref, work func(context.Context, []Ref)) {
	var workers sync.WaitGroup
	defer workers.Wait()
	busy := map[string]bool{}
	done := make(chan string)
	for {
		batches, wait := q.due(pending())
		for registry, batch := range batches {
			if busy[registry] {
				continue
			}
			busy[registry] = true
			workers.Go(func() {
				work(ctx, batch)
				_ = system.Sleep(ctx, time.Second) // so that further work is batched
				select {
				case done <- registry:
				case <-ctx.Done():
				}
			})
		}
		select {
		case registry := <-done:
			delete(busy, registry)
		case <-time.After(max(wait, time.Second)):
		case <-q.changed:
		case <-ctx.Done():
			return
		}
	}
}

// due groups the keys that are due by registry, and returns how long it is until the next of the others is.
func (q *queue) due(keys []Ref) (batches map[string][]Ref, wait time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	batches = map[string][]Ref{}
	wait = 24 * time.Hour
	for _, key := range keys {
		if left := time.Until(q.entries[key].next); left > 0 {
			wait = min(wait, left)
		} else {
			batches[key.Registry] = append(batches[key.Registry], key)
		}
	}
	return batches, wait
}

// backoff holds the time of the next attempt.
type backoff struct {
	next     time.Time
	failures int // consecutive ones
}

// fail schedules the next attempt. The jitter keeps an image from always following the same failing one.
func (b *backoff) fail(first, longest time.Duration) {
	pause := min(first<<min(b.failures, 16), longest)
	b.next = time.Now().Add(pause - rand.N(pause/4))
	b.failures++
}
