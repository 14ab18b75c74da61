package cache

import (
	"context"
	"sync"
)

// Answers of the bucket do not arrive in the order in which it has read and written a tag. If this server has changed a tag while a
// request for it ran, the answer may be the older one, and is not recorded. Otherwise a client would not get what it has just pushed.

// tagWatches has the tags of the bucket for which requests run.
type tagWatches struct {
	mu    sync.Mutex
	byTag map[Ref]*watchedTag
}

type watchedTag struct {
	watches int        // guarded by tagWatches.mu
	mu      sync.Mutex // held while the tag's record is written
	changes int
}

// tagWatch notices changes of a tag from its beginning to its end.
type tagWatch struct {
	tag  *watchedTag
	seen int
	end  func()
}

func (all *tagWatches) begin(ref Ref) tagWatch {
	all.mu.Lock()
	if all.byTag == nil {
		all.byTag = map[Ref]*watchedTag{}
	}
	if all.byTag[ref] == nil {
		all.byTag[ref] = new(watchedTag)
	}
	tag := all.byTag[ref]
	tag.watches++
	all.mu.Unlock()

	tag.mu.Lock()
	defer tag.mu.Unlock()
	return tagWatch{tag, tag.changes, func() {
		all.mu.Lock()
		defer all.mu.Unlock()
		if tag.watches--; tag.watches == 0 {
			delete(all.byTag, ref)
		}
	}}
}

// recordChange records what a push has made a tag stand for; nil: it was deleted. After two changes at the same time, only the bucket
// knows the later one.
func (c *Cache) recordChange(w tagWatch, tag Ref, n *tagRecord) {
	w.tag.mu.Lock()
	defer w.tag.mu.Unlock()
	if n != nil && w.tag.changes == w.seen {
		c.storeTag(Request{Ref: tag}, *n)
	} else {
		c.setTag(Request{Ref: tag}, nil)
	}
	w.tag.changes++
}

// forgetTag makes the next request for a tag ask the bucket.
func (c *Cache) forgetTag(tag Ref) {
	w := c.tagWatches.begin(tag)
	defer w.end()
	c.recordChange(w, tag, nil)
}

// maxTagReads is how often a tag is read that changes each time. The last answer is served, and not recorded.
const maxTagReads = 3

// updateBucketTag is updateTag for the bucket. It asks again after a change, because the client that has made it may wait for this answer.
func (c *Cache) updateBucketTag(ctx context.Context, req Request, known answer) (a answer, err error) {
	isCurrent := false
	for reads := 0; !isCurrent && reads < maxTagReads; reads++ {
		w := c.tagWatches.begin(req.Ref)
		a, err = c.fetchTag(ctx, req, known)
		w.tag.mu.Lock()
		isCurrent = w.tag.changes == w.seen
		if isCurrent && err == nil {
			c.storeTag(req, tagRecord{Desc: a.Desc, AsOf: a.AsOf})
		}
		w.tag.mu.Unlock()
		w.end()
	}
	return a, err
}
