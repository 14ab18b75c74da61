package deployed

import (
	"bytes"
	"context"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/btree"

	"github.com/tidepool-oci/tidepool/cache/bucket"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
)

// MemoryBucket is an object store in memory that knows when each object was written, as garbage collection requires. It stays fast with many
// objects. The zero value is empty.
type MemoryBucket struct {
	IsDown atomic.Bool // all requests fail

	mu   sync.Mutex
	all  *btree.BTreeG[memoryObject]
	puts int
}

var _ bucket.Objects = (*MemoryBucket)(nil)

type memoryObject struct {
	bucket.Object
	data []byte
}

func objectAt(key string) memoryObject { return memoryObject{Object: bucket.Object{Key: key}} }

// use calls do with the bucket locked, unless it is down.
func (b *MemoryBucket) use(do func() error) error {
	if b.IsDown.Load() {
		return content.ErrUnavailable
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.all == nil {
		b.all = btree.NewG(32, func(x, y memoryObject) bool { return x.Key < y.Key })
	}
	return do()
}

// Counts returns the number of objects, and of writes so far.
func (b *MemoryBucket) Counts() (stored, puts int, err error) {
	err = b.use(func() error {
		stored, puts = b.all.Len(), b.puts
		return nil
	})
	return stored, puts, err
}

// Feature makes a server use the bucket in place of the one in its configuration.
func (b *MemoryBucket) Feature(h *feature.Host, _ *feature.Wiring) (feature.Feature, error) {
	h.Bucket = bucket.New(bucket.Options{Objects: b})
	return feature.Base{}, nil
}

// Get implements bucket.Objects.
func (b *MemoryBucket) Get(_ context.Context, key string, off, n int64) (found bucket.Object, err error) {
	err = b.use(func() error {
		x, ok := b.all.Get(objectAt(key))
		if !ok {
			return content.ErrNotFound
		}
		if n < 0 {
			n = x.Size
		}
		found = x.Object
		found.Body = io.NopCloser(io.NewSectionReader(bytes.NewReader(x.data), off, n))
		return nil
	})
	return found, err
}

// Stat implements bucket.Objects.
func (b *MemoryBucket) Stat(ctx context.Context, key string) (bucket.Object, error) {
	return b.Get(ctx, key, 0, 0)
}

// Put implements bucket.Objects.
func (b *MemoryBucket) Put(_ context.Context, key string, body io.ReaderAt, size int64, _ bucket.Writing) error {
	data, err := io.ReadAll(io.NewSectionReader(body, 0, size))
	if err != nil {
		return err
	}
	return b.use(func() error {
		b.puts++
		b.all.ReplaceOrInsert(memoryObject{bucket.Object{Key: key, ETag: content.Sum(data).Hex(), Size: size, Since: time.Now()}, data})
		return nil
	})
}

// Delete implements bucket.Objects.
func (b *MemoryBucket) Delete(_ context.Context, key string) error {
	return b.use(func() error {
		b.all.Delete(objectAt(key))
		return nil
	})
}

// List implements bucket.Objects. It has a single page.
func (b *MemoryBucket) List(_ context.Context, prefix, after string, _ int) (list []bucket.Object, more bool, err error) {
	err = b.use(func() error {
		b.all.AscendGreaterOrEqual(objectAt(max(prefix, after+"\x00")), func(x memoryObject) bool {
			isMatch := strings.HasPrefix(x.Key, prefix)
			if isMatch {
				list = append(list, x.Object)
			}
			return isMatch
		})
		return nil
	})
	return list, false, err
}

// DropUnfinished implements bucket.Objects.
func (*MemoryBucket) DropUnfinished(context.Context, string, time.Time) error { return nil }

// Sign implements bucket.Objects.
func (*MemoryBucket) Sign(context.Context, string, time.Duration) (string, error) {
	return "", content.ErrUnsupported
}
