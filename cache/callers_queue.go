package cache

import (
	"context"
	"sync"
	"time"
)

// Hashing a new login takes tens of milliseconds, one at a time. So that no pull waits for it, what is to be saved for such a login is
// queued.

const (
	// maxUnsaved limits the queue. What does not fit is saved at the login's next pull.
	maxUnsaved = 4096

	// saveAtClose is how long a shutdown keeps saving.
	saveAtClose = 2 * time.Second
)

// unsaved is what a registry has allowed a login in one repository.
type unsaved struct {
	req  Request
	at   time.Time      // of the last manifest; zero: there was none
	tags map[Ref][]byte // their records
}

type saveQueue struct {
	wake     chan struct{}
	mu       sync.Mutex
	byCaller map[callerRepo]*unsaved
}

// saveLater queues a permission, or with a value the record of a tag. It returns false if there is no need to.
func (c *Cache) saveLater(req Request, tagRecord []byte) bool {
	q, isHashed := &c.saved.queue, c.isHashed(req)
	q.mu.Lock()
	defer q.mu.Unlock()
	u := q.byCaller[repoOf(req)]
	if u == nil && (isHashed || len(q.byCaller) >= maxUnsaved) {
		return !isHashed
	}
	if u == nil {
		u = &unsaved{req: Request{Ref: req.Ref, Caller: req.Caller, Login: req.Login}, tags: map[Ref][]byte{}}
		q.byCaller[repoOf(req)] = u
	}
	if tagRecord == nil {
		u.at = c.o.Now()
	} else {
		u.tags[req.Ref] = tagRecord
	}
	select {
	case q.wake <- struct{}{}:
	default:
	}
	return true
}

// cancel drops what is queued for a login that the registry has refused.
func (q *saveQueue) cancel(req Request) {
	q.mu.Lock()
	defer q.mu.Unlock()
	delete(q.byCaller, repoOf(req))
}

func (q *saveQueue) hasTag(req Request) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	u := q.byCaller[repoOf(req)]
	return u != nil && u.tags[req.Ref] != nil
}

func (q *saveQueue) any() *unsaved {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, u := range q.byCaller {
		return u
	}
	return nil
}

// saveQueued works off the queue, until ctx ends.
func (c *Cache) saveQueued(ctx context.Context) {
	q := &c.saved.queue
	for ctx.Err() == nil {
		if u := q.any(); u != nil {
			c.save(u)
			continue
		}
		select {
		case <-q.wake:
		case <-ctx.Done():
		}
	}
	for end := time.Now().Add(saveAtClose); time.Now().Before(end); {
		u := q.any()
		if u == nil {
			return
		}
		c.save(u)
	}
}

func (c *Cache) save(u *unsaved) {
	q, hash := &c.saved.queue, c.hashLogin(u.req)
	q.mu.Lock() // so that nothing is saved after cancel has returned
	defer q.mu.Unlock()
	if q.byCaller[repoOf(u.req)] != u {
		return
	}
	delete(q.byCaller, repoOf(u.req))
	if hash == "" {
		return
	}
	if !u.at.IsZero() && !c.callers.allowed(u.req).IsZero() {
		c.metadata.Put(permissionKey(u.req.Ref, hash), accessRecord{at: u.at}.encode())
	}
	for tag, record := range u.tags {
		c.metadata.Put(savedTagKey(tag, hash), record)
	}
}
