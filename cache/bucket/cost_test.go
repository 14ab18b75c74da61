package bucket

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/hosted"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// cost is what some work has asked of the object store. Listings count only in pages.
type cost struct{ requests, pages, written int }

// metered counts the requests to an object store, and shows a test each announcement of a deletion.
type metered struct {
	*fake
	onDeletion func(names []string) // optional

	lock sync.Mutex
	cost
}

func (m *metered) count(more cost) {
	m.lock.Lock()
	defer m.lock.Unlock()
	m.cost = cost{m.requests + more.requests, m.pages + more.pages, m.written + more.written}
}

func (m *metered) Get(ctx context.Context, key string, off, n int64) (Object, error) {
	m.count(cost{requests: 1})
	return m.fake.Get(ctx, key, off, n)
}

func (m *metered) Stat(ctx context.Context, key string) (Object, error) {
	m.count(cost{requests: 1})
	return m.fake.Stat(ctx, key)
}

func (m *metered) Delete(ctx context.Context, key string) error {
	m.count(cost{requests: 1})
	return m.fake.Delete(ctx, key)
}

func (m *metered) List(ctx context.Context, prefix, after string, n int) ([]Object, bool, error) {
	m.count(cost{pages: 1})
	return m.fake.List(ctx, prefix, after, n)
}

func (m *metered) Put(ctx context.Context, key string, body io.ReaderAt, size int64, how Writing) error {
	m.count(cost{requests: 1, written: int(size)})
	err := m.fake.Put(ctx, key, body, size, how)
	if m.onDeletion != nil && strings.Contains(key, "/changes/"+deleting) {
		text, _ := io.ReadAll(io.NewSectionReader(body, 0, size)) // it is in memory
		m.onDeletion(strings.Split(string(text), "\n")[1:])
	}
	return err
}

// measure returns the cost of some work, with what it does in the background.
func (m *metered) measure(t *testing.T, work func() error) cost {
	t.Helper()
	synctest.Wait()
	m.cost = cost{}
	if err := work(); err != nil {
		t.Fatal(err)
	}
	synctest.Wait()
	return m.cost
}

var sharedLayer = []byte("shared layer")

// pushBuild pushes an image with the shared layer and one of its own.
func pushBuild(ctx context.Context, b *Bucket, to content.Ref) (content.Ref, error) {
	own, local := []byte("layer of "+to.Tag), new(uploads)
	local.add(to.Blob(content.Sum(own)), own)
	local.add(to.Blob(content.Sum(sharedLayer)), sharedLayer)
	data := fmt.Appendf(nil, `{"schemaVersion":2,"config":{"digest":%q,"size":%d},"layers":[{"digest":%q,"size":%d}]}`,
		content.Sum(own), len(own), content.Sum(sharedLayer), len(sharedLayer))
	return to.At(content.Sum(data)), pushManifest(ctx, b, local, hosted.Push{Ref: to, Data: data})
}

func buildTag(i int) content.Ref { return tagged(fmt.Sprintf("build-%06d", i)) }

// withBuilds returns a bucket with a number of tags, each with an image of its own.
func withBuilds(t *testing.T, n int) (*metered, *Bucket) {
	storage := &metered{fake: newFake()}
	b := open(t, storage)
	for i := range n {
		time.Sleep(time.Second)
		if _, err := pushBuild(t.Context(), b, buildTag(i)); err != nil {
			t.Fatal(err)
		}
	}
	time.Sleep(2 * time.Hour)
	return storage, b
}

// listAllTags reads the tags and their digests page by page, as tidepool delete does.
func listAllTags(ctx context.Context, b *Bucket, want int) error {
	const pageSize = 40
	listed := 0
	for last, more := "", true; more; {
		page, err := b.TagsAfter(ctx, app, last, pageSize)
		if err != nil {
			return err
		}
		if listed, more = listed+len(page.Digests), len(page.Tags) == pageSize; more {
			last = page.Tags[pageSize-1]
		}
	}
	if listed != want {
		return fmt.Errorf("%d tags are listed, want %d", listed, want)
	}
	return nil
}

func TestTagListHasTheCurrentDigests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := open(t, newFake())
		mustPush(t, b, "deleted", "deleted")
		mustPush(t, b, "moved", "first")
		want := map[string]content.Digest{"fixed": mustPush(t, b, "fixed", "fixed")}
		if err := b.Delete(t.Context(), tagged("deleted"), new(uploads)); err != nil {
			t.Fatal(err)
		}
		for _, layer := range []string{"second", "first"} {
			want["moved"] = mustPush(t, b, "moved", layer)
			if got, err := b.TagsAfter(t.Context(), app, "", -1); err != nil || !maps.Equal(got.Digests, want) || len(got.Tags) != len(want) {
				t.Errorf("got %v and the error %v, want %v", got, err, want)
			}
		}
	})
}

func TestCostDoesNotGrowWithTheRepository(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	costsAt := func(tags int) (costs map[string]cost) {
		synctest.Test(t, func(t *testing.T) {
			ctx := t.Context()
			storage, b := withBuilds(t, tags)
			var image content.Ref
			costs = map[string]cost{}
			costs["push"] = storage.measure(t, func() (err error) { image, err = pushBuild(ctx, b, buildTag(999_999)); return err })
			costs["pull"] = storage.measure(t, func() error {
				b.MarkPulled(buildTag(0), "client", new(uploads))
				_, _, err := content.ReadAll(ctx, b, buildTag(0), content.MaxManifest)
				return err
			})
			listing := storage.measure(t, func() error { return listAllTags(ctx, b, tags+1) })
			listing.pages -= 2 * (tags / maxPage) // the further pages of two folders
			costs["list of digests"] = listing
			costs["deletion"] = storage.measure(t, func() error { return b.Delete(ctx, image, new(uploads)) })
			for range 2 { // each run takes the oldest tag, its image or its layer
				time.Sleep(2 * time.Hour)
				tags--
				local := &uploads{rule: hosted.PushRule{Newest: tags}}
				collection := storage.measure(t, func() error { return collectOnce(ctx, b, local) })
				costs["second collection"] = cost{requests: collection.requests, written: collection.written}
			}
		})
		return costs
	}
	large := 500
	if testenv.Long {
		large = 2000
	}
	want := costsAt(large / 10)
	for what, got := range costsAt(large) {
		if got.written -= want[what].written; got.requests != want[what].requests || got.pages != want[what].pages || got.written > 0 {
			t.Errorf("a %s takes %+v with ten times the tags, want no more than %+v", what, got, want[what])
		}
	}
}

func TestGarbageCollectionDelaysNoPush(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		storage, b := withBuilds(t, deletedAtOnce+20)
		other := open(t, storage.fake)
		var pushing sync.Mutex
		storage.onDeletion = func(names []string) {
			if !pushing.TryLock() { // two pushes of one tag would delay each other
				return
			}
			defer pushing.Unlock()
			began := time.Now()
			_, err := pushBuild(ctx, other, base.Tagged("1"))
			if waited := time.Since(began); err != nil || waited > 0 || len(names) > deletedAtOnce {
				t.Errorf("while %d names are announced, a push of the shared layer returns %v after %v", len(names), err, waited)
			}
		}
		for range 4 {
			if err := collectOnce(ctx, b, &uploads{rule: hosted.PushRule{Newest: 1}}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(2 * time.Hour)
		}
		if left := storage.keys("blobs/"); len(left) != 3 {
			t.Errorf("%d blobs are left, want the shared one and those of the two remaining images", len(left))
		}
	})
}

// Garbage collection reads the manifests before it announces their layers, so a push may need one of them in between.
func TestLayerStaysForAPushDuringGarbageCollection(t *testing.T) {
	testenv.Slow(t)
	for requests, isOver := 0, false; !isOver; requests++ {
		synctest.Test(t, func(t *testing.T) {
			r := race{T: t, storage: newFake()}
			r.b = open(t, r.storage)
			r.image = app.At(mustPush(t, r.b, "1", "layer"))
			successor := newImage("layer", content.Descriptor{})
			var pushing sync.WaitGroup
			var pushError error
			push := func(r race) {
				pushing.Go(func() { pushError = pushLikeCrane(t.Context(), r.b, successor, tagged("2")) })
			}
			isOver = r.interrupt([]func(race){race.deleteImage, race.wait, race.wait}, []func(race){push}, requests)
			pushing.Wait()
			if errors.As(pushError, new(*hosted.MissingError)) { // the layer went after the client had found it
				pushError = pushLikeCrane(t.Context(), r.b, successor, tagged("2"))
			}
			if err := errors.Join(pushError, collect(t.Context(), r.b), checkWhole(t.Context(), r.b, successor, tagged("2"))); err != nil {
				t.Errorf("with a push after %d requests: %v", requests, err)
			}
		})
	}
}
