package deployed

import (
	"bytes"
	"context"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/bucket"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
)

// MemoryBucket is an object store in memory that knows when each object was written, as garbage collection requires. The zero value is empty.
type MemoryBucket struct {
	mu  sync.Mutex
	all map[string]memoryObject
}

var _ bucket.Objects = (*MemoryBucket)(nil)

type memoryObject struct {
	bucket.Object
	data []byte
}

// Feature makes a server use the bucket in place of the one in its configuration.
func (b *MemoryBucket) Feature(h *feature.Host, _ *feature.Wiring) (feature.Feature, error) {
	h.Bucket = bucket.New(bucket.Options{Objects: b})
	return feature.Base{}, nil
}

// Get implements bucket.Objects.
func (b *MemoryBucket) Get(_ context.Context, key string, off, n int64) (bucket.Object, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	x, ok := b.all[key]
	if !ok {
		return bucket.Object{}, content.ErrNotFound
	}
	if n < 0 {
		n = x.Size
	}
	x.Body = io.NopCloser(io.NewSectionReader(bytes.NewReader(x.data), off, n))
	return x.Object, nil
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
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.all == nil {
		b.all = map[string]memoryObject{}
	}
	b.all[key] = memoryObject{bucket.Object{Key: key, ETag: content.Sum(data).Hex(), Size: size, Since: time.Now()}, data}
	return nil
}

// Delete implements bucket.Objects.
func (b *MemoryBucket) Delete(_ context.Context, key string) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.all, key)
	return nil
}

// List implements bucket.Objects. It has a single page.
func (b *MemoryBucket) List(_ context.Context, prefix, after string, _ int) (list []bucket.Object, more bool, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, key := range slices.Sorted(maps.Keys(b.all)) {
		if strings.HasPrefix(key, prefix) && key > after {
			list = append(list, b.all[key].Object)
		}
	}
	return list, false, nil
}

// DropUnfinished implements bucket.Objects.
func (*MemoryBucket) DropUnfinished(context.Context, string, time.Time) error { return nil }

// Sign implements bucket.Objects.
func (*MemoryBucket) Sign(context.Context, string, time.Duration) (string, error) {
	return "", content.ErrUnsupported
}
