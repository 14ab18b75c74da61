package bucket

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// laggard is an object store whose requests each take a second to arrive, except for the deletion of a key that was just checked.
type laggard struct {
	*fake
	checked *sync.Map // when, by key
}

func (l laggard) Stat(ctx context.Context, key string) (Object, error) {
	time.Sleep(time.Second)
	l.checked.Store(key, time.Now())
	return l.fake.Stat(ctx, key)
}

func (l laggard) List(ctx context.Context, prefix, after string, n int) ([]Object, bool, error) {
	time.Sleep(time.Second)
	return l.fake.List(ctx, prefix, after, n)
}

func (l laggard) Put(ctx context.Context, key string, body io.ReaderAt, size int64, how Writing) error {
	time.Sleep(time.Second)
	return l.fake.Put(ctx, key, body, size, how)
}

func (l laggard) Delete(ctx context.Context, key string) error {
	if at, ok := l.checked.Load(key); !ok || time.Since(at.(time.Time)) > 0 {
		time.Sleep(time.Second)
	}
	return l.fake.Delete(ctx, key)
}

// race is a bucket with one image, tagged 1.
type race struct {
	*testing.T
	storage *fake
	b       *Bucket
	image   content.Ref
}

func (r race) collect(b *Bucket) {
	c := &cleaner{Bucket: b, local: new(uploads), every: time.Hour, now: time.Now(), renewed: time.Now()}
	if err := c.run(r.Context()); err != nil && !errors.Is(err, errBusy) {
		r.Errorf("garbage collection: %v", err)
	}
}

func (r race) delete(ref content.Ref) {
	if err := r.b.Delete(r.Context(), ref, new(uploads)); err != nil && !errors.Is(err, content.ErrNotFound) {
		r.Errorf("deleting %s: %v", ref, err)
	}
}

func (r race) deleteImage() { r.delete(r.image) }
func (r race) deleteTag()   { r.delete(tagged("1")) }
func (r race) push()        { mustPush(r.T, r.b, "1", "layer") }
func (r race) findLayer()   { r.b.Keep(app.Blob(content.Sum([]byte("layer"))), new(uploads)) }
func (r race) collectNow()  { r.collect(r.b) }
func (r race) wait()        { time.Sleep(40 * time.Minute) }

// A client's request may fall between any two of a garbage collection, and its layer is still deleted in the end. The exception is the
// moment between checking a record and deleting it, because deletions are not conditional.
func TestCleanUpForgetsNoLayer(t *testing.T) {
	type steps []func(race)
	for name, x := range map[string]struct{ before, during steps }{
		"an untagged image is deleted": {steps{race.deleteTag}, steps{race.deleteImage}},
		"a retagged image is deleted":  {steps{race.deleteTag, race.collectNow, race.push}, steps{race.deleteImage}},
		"an image is deleted twice":    {steps{race.deleteImage, race.wait, race.wait}, steps{race.push, race.deleteImage}},
		"a push is abandoned twice": {
			steps{race.deleteImage, race.wait, race.findLayer, race.wait, race.collectNow, race.wait}, steps{race.findLayer},
		},
	} {
		t.Run(name, func(t *testing.T) {
			for requests, isOver := 0, false; !isOver; requests++ {
				synctest.Test(t, func(t *testing.T) {
					r := race{T: t, storage: newFake()}
					r.b = open(t, r.storage)
					r.image = app.At(mustPush(t, r.b, "1", "layer"))
					isOver = r.interrupt(x.before, x.during, requests)
					for range 10 {
						r.wait()
						r.collectNow()
					}
					if left := slices.Concat(r.storage.keys("blobs/"), r.storage.keys(inApp+"unused/")); len(left) > 0 {
						t.Errorf("if that happens after %d requests, the bucket keeps %q, want nothing", requests, left)
					}
				})
			}
		})
	}
}

// interrupt takes some steps before a garbage collection, and others after a number of its requests. It reports whether those were all.
func (r race) interrupt(before, during []func(race), requests int) (isOver bool) {
	for _, step := range before {
		step(r)
		synctest.Wait()
	}
	done := make(chan struct{}, 1)
	go func() {
		r.collect(open(r.T, laggard{r.storage, new(sync.Map)}))
		done <- struct{}{}
	}()
	time.Sleep(time.Duration(requests)*time.Second + time.Second/2)
	isOver = len(done) > 0
	for _, step := range during {
		step(r)
	}
	<-done
	return isOver
}
