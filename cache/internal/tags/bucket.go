package tags

import (
	"context"
	"sync"

	"github.com/tidepool-oci/tidepool/cache/internal/catalog"
	"github.com/tidepool-oci/tidepool/cache/internal/store"
)

// The bucket's responses do not arrive in the order in which it read and wrote a tag. If this server changed a tag while a request for it
// was running, the response may be the older one, and is not recorded. Otherwise a client would not get what it has just pushed.

// watches has the tags in the bucket for which requests are running.
type watches struct {
	mu    sync.Mutex
	byTag map[Ref]*watchedTag
}

type watchedTag struct {
	watchers int        // guarded by watches.mu
	mu       sync.Mutex // held while the tag's record is written
	changes  int
}

// Watch notices whether this server changes a tag between Tags.Watch and End.
type Watch struct {
	all  *watches
	ref  Ref
	tag  *watchedTag
	seen int
}

// Watch begins to watch a tag. Call it before the request to the bucket.
func (t *Tags) Watch(ref Ref) Watch {
	all := &t.watches
	all.mu.Lock()
	if all.byTag == nil {
		all.byTag = map[Ref]*watchedTag{}
	}
	if all.byTag[ref] == nil {
		all.byTag[ref] = new(watchedTag)
	}
	tag := all.byTag[ref]
	tag.watchers++
	all.mu.Unlock()

	tag.mu.Lock()
	defer tag.mu.Unlock()
	return Watch{all, ref, tag, tag.changes}
}

// End ends the watch.
func (w Watch) End() {
	w.all.mu.Lock()
	defer w.all.mu.Unlock()
	w.tag.watchers--
	if w.tag.watchers == 0 {
		delete(w.all.byTag, w.ref)
	}
}

// Watched returns how many tags are being watched.
func (t *Tags) Watched() int {
	t.watches.mu.Lock()
	defer t.watches.mu.Unlock()
	return len(t.watches.byTag)
}

// RecordPush records what a push has pointed a watched tag to, or with nil that it was deleted. After two concurrent changes only the
// bucket knows which came last, so the record is dropped.
func (t *Tags) RecordPush(w Watch, record *catalog.Tag) {
	w.tag.mu.Lock()
	defer w.tag.mu.Unlock()
	if record != nil && w.tag.changes == w.seen {
		t.save(Request{Ref: w.ref}, *record)
	} else {
		t.records.Forget(Request{Ref: w.ref})
	}
	w.tag.changes++
}

// RecordDeletion makes the next request for a tag ask the bucket.
func (t *Tags) RecordDeletion(tag Ref) {
	w := t.Watch(tag)
	defer w.End()
	t.RecordPush(w, nil)
}

// maxBucketReads limits the reads of a tag that changes during each of them. The last response is served, but not recorded.
const maxBucketReads = 3

// updateFromBucket is update for the bucket. It asks again after a change, because the client that made it may be waiting for this response.
func (t *Tags) updateFromBucket(ctx context.Context, req Request, known store.Result) (got store.Result, err error) {
	isCurrent := false
	for reads := 0; !isCurrent && reads < maxBucketReads; reads++ {
		w := t.Watch(req.Ref)
		got, err = t.query(ctx, req, known)
		w.tag.mu.Lock()
		isCurrent = w.tag.changes == w.seen
		if isCurrent && err == nil {
			t.save(req, catalog.Tag{Desc: got.Desc, AsOf: got.AsOf})
		}
		w.tag.mu.Unlock()
		w.End()
	}
	return got, err
}
