package shared

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"github.com/tidepool-oci/tidepool/cache/base/keyed"
	"github.com/tidepool-oci/tidepool/cache/base/system"
)

// Objects are the objects of one list in a bucket, see bucket.Texts.
type Objects interface {
	// Read returns those that are new or have changed since the last call.
	Read(ctx context.Context) (texts []string, err error)
	// Known returns one as it was read or written last.
	Known(name string) string
	// Write may be called concurrently for different names.
	Write(ctx context.Context, name, text string) error
}

// inBucket keeps a list in a bucket too: disks may be lost, and servers with one bucket need not be a cluster. If two of them write an
// object at the same time, the one whose entries are lost finds that at its next comparison.
type inBucket[E keyed.Entry[E]] struct {
	list    *keyed.List[E]
	lists   *Lists
	folder  string
	nameOf  func(E) string
	idle    func() bool
	lasting func(E) (E, bool)
	isOwn   bool // only this instance writes these objects, so they need no polling
	isRead  atomic.Bool
	log     *zap.Logger
	begun   chan struct{} // closed after the first comparison

	busy         chan struct{} // has a value during a comparison, and guards the rest
	objects      Objects
	instance     *instance       // to which objects belongs, if isOwn
	others       []Objects       // under the instance's other names, until they are read
	sent         uint64          // the last change whose object is written, or in pending
	pending      map[string]bool // objects that may lack entries
	stored       map[string]bool // the keys that the bucket has had: it must also learn when such an entry has no lasting part any more
	isUnverified bool            // the last comparison has written something
}

func newInBucket[E keyed.Entry[E]](l *List[E], kind Kind, o Options[E]) *inBucket[E] {
	b := &inBucket[E]{list: l.List, lists: l.lists, folder: kind.Folder(), nameOf: o.Object, idle: o.Idle, lasting: l.lasting,
		isOwn: kind.Bucket == OwnInstance, log: l.log,
		begun: make(chan struct{}), busy: make(chan struct{}, 1), pending: map[string]bool{}, stored: map[string]bool{}}
	if !b.isOwn {
		b.objects = l.lists.bucket(b.folder)
	}
	if b.nameOf == nil {
		b.nameOf = func(e E) string { return fmt.Sprintf("%02x", sha256.Sum256([]byte(e.Key()))[0]%objectsPerList) }
	}
	return b
}

// objectsPerList keeps the objects of the largest lists small, and lets a new server read them in a few round trips.
const objectsPerList = 64

func (b *inBucket[E]) isIdle() bool { return b.idle != nil && b.idle() }

const (
	bucketEvery   = time.Minute
	bucketAgain   = 5 * time.Second // after the bucket did not answer, and after a change of a list that is not polled
	bucketTimeout = 2 * time.Second // of a comparison for which somebody waits
)

// follow compares the list with the bucket, until ctx ends.
func (b *inBucket[E]) follow(ctx context.Context) {
	err := b.compare(ctx)
	if err != nil {
		b.log.Warn("cannot get a list from the bucket; using this server's copy", zap.Error(err))
	}
	close(b.begun)
	for {
		pause := bucketEvery
		if err != nil || b.isIdle() || b.isOwn {
			pause = bucketAgain
		}
		b.awaitChange(ctx)
		if system.Sleep(ctx, pause) != nil {
			break
		}
		err = b.compareWithin(ctx, bucketEvery) // the state of the bucket shows it
	}
	if b.isOwn && b.isRead.Load() {
		_ = b.compare(context.WithoutCancel(ctx)) // the disk may go with this process
	}
}

func (b *inBucket[E]) compare(ctx context.Context) error { return b.compareWithin(ctx, bucketTimeout) }

// compareWithin adds to the list what only the bucket has, and the reverse.
func (b *inBucket[E]) compareWithin(ctx context.Context, limit time.Duration) error {
	if b.isIdle() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	select {
	case b.busy <- struct{}{}:
		defer func() { <-b.busy }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if b.isSettled() {
		return nil
	}
	var texts []string
	for _, objects := range append(slices.Clip(b.others), b.objects) {
		more, err := objects.Read(ctx)
		if err != nil {
			if len(b.others) > 0 {
				b.instance = nil // Read returns each text only once, so begin anew
			}
			return err
		}
		texts = append(texts, more...)
	}
	b.others = nil
	var read []E
	for _, text := range texts {
		entries, err := b.list.Decode([]byte(text))
		if err != nil {
			b.log.Warn("cannot use some entries of a list in the bucket", zap.Error(err))
		}
		read = append(read, entries...)
	}
	if isNew, err := b.list.Add(read...); isNew && err != nil {
		b.log.Error("cannot save a list: after a restart, only the bucket has its last changes", zap.Error(err))
	}
	b.isRead.Store(true)
	b.isUnverified = false
	for _, e := range read {
		b.stored[e.Key()] = true
		b.pending[b.nameOf(e)] = true
	}
	b.noteChanges()
	return b.write(ctx)
}

// isSettled reports whether a comparison would find nothing. The caller must hold busy.
func (b *inBucket[E]) isSettled() bool {
	b.followName()
	b.noteChanges()
	hasWork := len(b.pending) > 0 || b.isUnverified
	return b.isOwn && b.isRead.Load() && !hasWork
}

// followName turns to the folders of the instance's current names, and has all entries written there. The caller must hold busy.
func (b *inBucket[E]) followName() {
	now := b.lists.instance.Load()
	if !b.isOwn || now == b.instance {
		return
	}
	b.instance = now
	b.objects = b.lists.bucket(b.folder + now.names[0] + "/")
	b.others = nil
	for _, name := range now.names[1:] {
		b.others = append(b.others, b.lists.bucket(b.folder+name+"/"))
	}
	b.sent = 0
	b.isUnverified = true
}

// awaitChange waits until a comparison may find something, or ctx ends.
func (b *inBucket[E]) awaitChange(ctx context.Context) {
	changed := b.list.Changed()
	renamed := b.lists.instance.Load().renamed
	b.busy <- struct{}{} // every comparison has a time limit
	isSettled := b.isSettled()
	<-b.busy
	if isSettled {
		select {
		case <-changed:
		case <-renamed:
		case <-ctx.Done():
		}
	}
}

// noteChanges marks the objects of the entries that have changed since the last call.
func (b *inBucket[E]) noteChanges() {
	changed, v := b.list.Since(b.sent)
	b.sent = v.Change
	for _, e := range changed {
		if _, isLasting := b.lasting(e); isLasting || b.stored[e.Key()] {
			b.stored[e.Key()] = true
			b.pending[b.nameOf(e)] = true
		}
	}
}

// write writes the pending objects that lack something.
func (b *inBucket[E]) write(ctx context.Context) error {
	if len(b.pending) == 0 {
		return nil
	}
	byName := map[string][]E{}
	for key := range b.stored {
		e, exists := b.list.Get(key)
		if !exists {
			delete(b.stored, key)
		} else if name := b.nameOf(e); b.pending[name] {
			e, _ = b.lasting(e)
			byName[name] = append(byName[name], e)
		}
	}
	var mu sync.Mutex // guards pending
	var writes errgroup.Group
	writes.SetLimit(writesAtOnce)
	maps.DeleteFunc(b.pending, func(name string, _ bool) bool { return !b.lacks(name, byName[name]) })
	for _, name := range slices.Collect(maps.Keys(b.pending)) {
		b.isUnverified = true
		writes.Go(func() error {
			// Without the last line end: that is how stored objects end, and 1.6.0 would otherwise write the object of a recalled image again.
			if err := b.objects.Write(ctx, name, string(bytes.TrimSpace(b.list.Encode(byName[name])))); err != nil {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			delete(b.pending, name)
			return nil
		})
	}
	return writes.Wait()
}

const writesAtOnce = 16

// lacks reports whether entries have anything that an object does not.
func (b *inBucket[E]) lacks(name string, entries []E) bool {
	object, _ := keyed.Open[E]("", nil)
	known, _ := object.Decode([]byte(b.objects.Known(name)))
	_, _ = object.Merge(known...)
	_, _ = object.Merge(known...) // a merge may normalize an entry, which must not count as news
	isNew, _ := object.Merge(entries...)
	return isNew
}
