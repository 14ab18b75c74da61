package scenario

import (
	"bytes"
	"context"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/bucket"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// objects is an object storage in memory.
type objects struct {
	mu   sync.Mutex
	all  map[string][]byte
	down bool
	puts int
}

// use calls what with the objects, unless the storage is down.
func (o *objects) use(what func() error) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.down {
		return content.ErrUnavailable
	}
	return what()
}

func (o *objects) set(down bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.down = down
}

// counts returns the number of objects, and of writes so far.
func (o *objects) counts() (stored, puts int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.all), o.puts
}

func (o *objects) find(key string) bucket.Object {
	data := o.all[key]
	return bucket.Object{Key: key, ETag: content.Sum(data).Hex(), Size: int64(len(data)), Body: io.NopCloser(bytes.NewReader(data))}
}

func (o *objects) Get(ctx context.Context, key string, _, _ int64) (bucket.Object, error) {
	return o.Stat(ctx, key)
}

func (o *objects) Stat(_ context.Context, key string) (x bucket.Object, err error) {
	err = o.use(func() error {
		if x = o.find(key); x.Size == 0 {
			return content.ErrNotFound
		}
		return nil
	})
	return x, err
}

func (o *objects) Put(_ context.Context, key string, body io.ReaderAt, size int64, _ bucket.Writing) error {
	return o.use(func() (err error) {
		o.puts++
		o.all[key], err = io.ReadAll(io.NewSectionReader(body, 0, size))
		return err
	})
}

func (o *objects) Delete(_ context.Context, key string) error {
	return o.use(func() error {
		delete(o.all, key)
		return nil
	})
}

func (o *objects) List(_ context.Context, prefix, after string, _ int) (list []bucket.Object, more bool, err error) {
	err = o.use(func() error {
		for _, key := range slices.Sorted(maps.Keys(o.all)) {
			if strings.HasPrefix(key, prefix) && key > after {
				list = append(list, o.find(key))
			}
		}
		return nil
	})
	return list, false, err
}

func (o *objects) DropUnfinished(context.Context, string, time.Time) error { return nil }

func (o *objects) Sign(context.Context, string, time.Duration) (string, error) {
	return "", content.ErrUnsupported
}

// withBucket returns a plan whose server keeps its lists in a bucket.
func withBucket(storage bucket.Objects, p plan) plan {
	p.features = []feature.New{func(h *feature.Host, _ *feature.Wiring) (feature.Feature, error) {
		h.Bucket = bucket.New(bucket.Options{Objects: storage})
		return feature.Base{}, nil
	}}
	return p
}

// TestRecallsInBucket checks that tidepools with the same bucket refuse the same images, and that a recall is not lost if the bucket
// cannot be used for a time.
func TestRecallsInBucket(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		one, two := o.PutImage(repo, "1", origintest.Spec{}), o.PutImage(repo, "2", origintest.Spec{Seed: 1})
		storage := &objects{all: map[string][]byte{}}
		a, b := inBubble(t, o, withBucket(storage, plan{})), inBubble(t, o, withBucket(storage, plan{}))
		for _, w := range []*pool{a, b} {
			w.pulls("1", one)
			w.pulls("2", two)
		}
		if doc := a.recall("app", one.Top.Digest.String(), ""); len(doc.Silent) > 0 {
			t.Errorf("%+v", doc)
		}
		time.Sleep(time.Minute + time.Second)
		b.isRecalled(t, digestPath(one.Top.Digest), blobPath(one.Blobs[0].Digest))

		storage.set(true)
		if doc := b.recall("app", two.Top.Digest.String(), ""); !slices.Equal(doc.Silent, []string{"the bucket"}) {
			t.Errorf("%+v", doc)
		}
		b.isRecalled(t, digestPath(two.Top.Digest))
		storage.set(false)
		time.Sleep(2*time.Minute + time.Second)
		a.isRecalled(t, digestPath(two.Top.Digest))

		a.recall("app", one.Top.Digest.String(), `,"undo":true`)
		time.Sleep(time.Minute + time.Second)
		b.pulls("1", one)

		fresh := inBubble(t, o, withBucket(storage, plan{}))
		fresh.isRecalled(t, digestPath(two.Top.Digest))
		fresh.pulls("1", one)

		storage.set(true)
		late := inBubble(t, o, withBucket(storage, plan{}))
		storage.set(false)
		time.Sleep(10 * time.Second)
		late.isRecalled(t, digestPath(two.Top.Digest))
	})
}

// TestAdmissionsInBucket checks that tidepools with the same bucket know since when images are known, and a new one too.
func TestAdmissionsInBucket(t *testing.T) {
	testenv.Slow(t)
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		old := o.PutImage(repo, "1", origintest.Spec{})
		storage := &objects{all: map[string][]byte{}}
		start := func() *pool {
			return inBubble(t, o, withBucket(storage, plan{file: "admit: {rules: [{on: 'docker.io/**', age: 3d}]}"}))
		}
		a, b := start(), start()
		a.pulls("1", old)
		time.Sleep(4 * day)
		next := o.PutImage(repo, "1", origintest.Spec{Seed: 1})
		time.Sleep(time.Hour)
		for _, w := range []*pool{a, b, start()} {
			w.pulls("1", old)
			w.isRefused(t, "new here", digestPath(next.Top.Digest))
		}
		time.Sleep(time.Hour)
		objects, puts := storage.counts()
		time.Sleep(5 * time.Hour)
		if _, later := storage.counts(); objects != 1 || later != puts {
			t.Errorf("%d objects, written %d times without a change; want one object and no write", objects, later-puts)
		}
	})
}
