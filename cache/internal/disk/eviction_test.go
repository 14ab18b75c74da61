package disk

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// TestEvictionInBatches evicts half of a large number of objects at once. Other requests must be answered before the
// eviction has finished.
func TestEvictionInBatches(t *testing.T) {
	testenv.Extended(t)
	if testing.Short() {
		t.Skip("slow: left out under -short")
	}
	const n = 400_000
	for name, evict := range map[string]func(*Index){
		"a smaller budget at the start": func(b *Index) { b.setBudget(n/2, n); scanFiles(b, n, 1) },
		"less room on the disk":         func(b *Index) { scanFiles(b, n, 1); b.setBudget(n, -n/2) },
		"a large download":              func(b *Index) { scanFiles(b, n, 1); b.Reserve(n / 2) },
	} {
		t.Run(name, func(t *testing.T) {
			var b *Index
			seen := make(chan uint64, 1)
			asked := false
			b = newDiskIndex(n, func() { // called with the mutex locked when an entry is removed
				if asked {
					return
				}
				asked = true
				here := make(chan struct{})
				go func() {
					close(here)
					evicted := b.Sums().Evicted
					seen <- evicted
				}()
				<-here
			})
			evict(b)
			if after := <-seen; after >= n/2 {
				t.Errorf("answered after %d were evicted", after)
			}
			if s := b.Sums(); s.Evicted < n/2 || s.Used > n {
				t.Errorf("%d evicted, %d used", s.Evicted, s.Used)
			}
		})
	}
}

// BenchmarkSmallerBudget starts with a million blobs and space for half of them. It reports the longest time that a
// lookup has to wait.
func BenchmarkSmallerBudget(b *testing.B) {
	const n = 1_000_000
	var longest time.Duration
	for range b.N {
		held, done := newDiskIndex(n/2, func() {}), make(chan struct{})
		go func() {
			defer close(done)
			scanFiles(held, n, 1)
		}()
		for merging := true; merging; {
			began := time.Now()
			held.Has(numbered(0))
			longest = max(longest, time.Since(began))
			select {
			case <-done:
				merging = false
			default:
			}
		}
	}
	b.ReportMetric(float64(longest.Microseconds())/1000, "ms-longest")
}

// slowRemoval is a file system on which the first removal waits. It counts the removals until a blob gets its final
// name.
type slowRemoval struct {
	FS
	begun, goOn chan struct{}
	once        sync.Once
	removed     atomic.Int64
	named       atomic.Int64 // number of removals before that
}

func (s *slowRemoval) Remove(name string) error {
	if strings.Contains(name, "/blobs/") {
		s.once.Do(func() { close(s.begun); <-s.goOn })
		s.removed.Add(1)
	}
	return s.FS.Remove(name)
}

func (s *slowRemoval) Rename(from, to string) error {
	if strings.Contains(to, "/blobs/") {
		s.named.Store(s.removed.Load())
	}
	return s.FS.Rename(from, to)
}

// TestRemovalInBatches checks that new content is committed while many files are still waiting to be removed.
func TestRemovalInBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n = 5000
		slow := &slowRemoval{FS: OS{}, begun: make(chan struct{}), goOn: make(chan struct{})}
		d, err := OpenStore(t.TempDir(), 1<<30, slow, zap.NewNop())
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		var committer sync.WaitGroup
		committer.Go(func() { d.Commit(ctx) })
		scanFiles(d.Index, n, 1<<10)
		d.setBudget(1, 1<<30)
		<-slow.begun
		d.setBudget(1<<30, 1<<30)
		data := make([]byte, 2<<20)
		if err := d.StoreBytes(content.Sum(data), data, Kept); err != nil {
			t.Fatal(err)
		}
		close(slow.goOn)
		time.Sleep(time.Minute)
		if before := slow.named.Load(); before > n/2 || slow.removed.Load() < n {
			t.Errorf("committed after %d of %d removals", before, slow.removed.Load())
		}
		cancel()
		committer.Wait()
		if err := d.Close(); err != nil {
			t.Error(err)
		}
	})
}

// TestNoEvictionBeforePins checks that nothing is evicted while any content may be pinned, and that what was pinned meanwhile stays.
func TestNoEvictionBeforePins(t *testing.T) {
	b := newDiskIndex(100, func() {})
	b.DisableEviction() // the pins are being read
	b.DisableEviction() // one of them cannot be read
	scanFiles(b, 10, 10)
	if b.Reserve(50) || !b.Has(numbered(0)) {
		t.Error("content was evicted before its pins were known")
	}
	b.Pin([]content.Digest{numbered(0).Digest})
	b.AllowEviction()
	if b.Reserve(50) {
		t.Error("content was evicted although a pin cannot be read")
	}
	b.AllowEviction()
	if !b.Reserve(50) || !b.Has(numbered(0)) {
		t.Error("there is no room after the start, or pinned content was evicted")
	}
}
