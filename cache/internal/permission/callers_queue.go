package permission

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
)

// Hashing new credentials takes tens of milliseconds, one at a time. Their grants are queued, so that no pull waits for that.

const (
	// maxUnsaved limits the queue. What does not fit is saved at the caller's next pull.
	maxUnsaved = 4096

	// maxUnsavedNames limits the tags and digests of one entry.
	maxUnsavedNames = 64

	// FlushEvery lets changes reach the disk together, and flushRetry keeps a full disk from flooding the log.
	FlushEvery = time.Second
	flushRetry = time.Minute

	// saveAtClose is how long a shutdown keeps saving.
	saveAtClose = 2 * time.Second
)

// unsaved has a registry's answers to one caller about one repository.
type unsaved struct {
	req    Request
	byName map[string]Record
}

type saveQueue struct {
	wake     chan struct{}
	mu       sync.Mutex
	byCaller map[callerRepo]*unsaved
}

// saveSoon records answers to req's credentials, without waiting for a hash or the disk.
func (c *Callers) saveSoon(req Request, answers ...Record) {
	if ids := c.hashed(req); ids != nil || !c.queue.add(req, answers) {
		c.add(req, ids, answers...)
	}
}

// add returns false if the queue is full.
func (q *saveQueue) add(req Request, answers []Record) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	u := q.byCaller[repoOf(req)]
	if u == nil {
		if len(q.byCaller) >= maxUnsaved {
			return false
		}
		u = &unsaved{req: Request{Ref: req.Ref, Caller: req.Caller, Login: req.Login}, byName: map[string]Record{}}
		q.byCaller[repoOf(req)] = u
	}
	for _, r := range answers {
		if queued, ok := u.byName[r.Name]; ok || r.Name == "" || len(u.byName) < maxUnsavedNames {
			u.byName[r.Name] = r.Merge(queued)
		}
	}
	system.Wake(q.wake)
	return true
}

func (q *saveQueue) hasGrant(req Request) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	u := q.byCaller[repoOf(req)]
	return u != nil && u.byName[About(req.Ref).Name].IsAllowed()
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
func (c *Callers) saveQueued(ctx context.Context) {
	q := &c.queue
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

func (c *Callers) save(u *unsaved) {
	ids := c.Hash(u.req)
	q := &c.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	delete(q.byCaller, repoOf(u.req))
	c.add(u.req, ids, slices.Collect(maps.Values(u.byName))...)
}

// keepSaved writes changes to the disk and limits the number of records, until ctx ends.
func (c *Callers) keepSaved(ctx context.Context) {
	for ctx.Err() == nil {
		changed := c.Saved.Shared.Changed()
		if c.Saved.IsOverfull() {
			c.Prune()
		}
		if !c.Flush() {
			_ = system.Sleep(ctx, flushRetry)
			continue
		}
		select {
		case <-changed:
			_ = system.Sleep(ctx, FlushEvery)
		case <-ctx.Done():
		}
	}
}
