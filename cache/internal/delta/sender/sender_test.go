package sender

import (
	"bytes"
	"context"
	"errors"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/delta"
	"github.com/tidepool-oci/tidepool/cache/internal/disk"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// layers is a cache with two versions of a layer in every repository. It can hold up those who read the old one.
type layers struct {
	old, next []byte
	proceed   chan struct{}

	mu      sync.Mutex
	hints   map[string]string
	open    int
	reading map[string]bool // repositories whose old layer was read
}

type readerFunc func(p []byte, off int64) (int, error)

func (f readerFunc) ReadAt(p []byte, off int64) (int, error) { return f(p, off) }

func (l *layers) Allows(context.Context, content.Ref) error { return nil }

func (l *layers) Fetch(_ context.Context, ref content.Ref) (delta.Layer, io.Closer, error) {
	l.change(func() { l.open++ })
	if ref.Digest.Names(l.next) {
		return delta.Layer{ReaderAt: bytes.NewReader(l.next), Size: int64(len(l.next))}, l, nil
	}
	read := func(p []byte, off int64) (int, error) {
		l.change(func() { l.reading[ref.Repo] = true })
		<-l.proceed
		return bytes.NewReader(l.old).ReadAt(p, off)
	}
	return delta.Layer{ReaderAt: readerFunc(read), Size: int64(len(l.old))}, l, nil
}

func (l *layers) AllowsBase(context.Context, content.Delta, content.Digest) error { return nil }
func (l *layers) RecordDelta(_, _ content.Digest)                                 {}

func (l *layers) FetchBase(ctx context.Context, d content.Delta, old content.Digest) (delta.Layer, io.Closer, error) {
	return l.Fetch(ctx, d.Base(old))
}

func (l *layers) change(do func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	do()
}

func (l *layers) Close() error {
	l.change(func() { l.open-- })
	return nil
}

func (l *layers) Hint(key string) (text string) {
	l.change(func() { text = l.hints[key] })
	return text
}

func (l *layers) LeaveHint(key, text string) { l.change(func() { l.hints[key] = text }) }

func (l *layers) delta(repo int) content.Delta {
	return content.Delta{Layer: content.Ref{Registry: "a.test", Repo: string(rune('a' + repo)), Digest: content.Sum(l.next)},
		From: []content.Digest{content.Sum(l.old)}}
}

func newSender(t *testing.T, processors int) (*Sender, *layers) {
	t.Helper()
	l := &layers{old: origintest.LayerVersion(1, 0, 200_000), next: origintest.LayerVersion(1, 1, 200_000), proceed: make(chan struct{}),
		hints: map[string]string{}, reading: map[string]bool{}}
	store, err := disk.OpenStore(t.TempDir(), 64<<20, disk.OS{}, zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	store.Scan(t.Context())
	s := New(l, store, processors, zap.NewNop())
	t.Cleanup(func() {
		s.Close()
		_ = store.Close()
	})
	return s, l
}

func TestWorkIsLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, l := newSender(t, 2)
		for repo := range 2 * maxJobs {
			if _, err := s.FindDelta(t.Context(), l.delta(repo), false); !errors.Is(err, content.ErrPending) {
				t.Errorf("request %d: %v", repo, err)
			}
			synctest.Wait()
		}
		if len(l.reading) != 2 || l.open != 2*maxJobs {
			t.Errorf("%d deltas are being made, and %d layers are open", len(l.reading), l.open)
		}
		for range 10 { // only one of those that wait is still wanted
			_, _ = s.FindDelta(t.Context(), l.delta(5), true)
		}
		close(l.proceed)
		time.Sleep(time.Hour)
		synctest.Wait() // orders the senders' writes before these reads
		if made := s.Stats().Made; made != 3 || l.open != 0 {
			t.Errorf("%d deltas were made, and %d layers are open", made, l.open)
		}
	})
}

func TestDeltaIsCachedContent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, l := newSender(t, 1)
		close(l.proceed)
		first, err := s.FindDelta(t.Context(), l.delta(0), true)
		s.disk.CommitOnce()
		if err != nil || s.disk.SizeOf(disk.Key{Digest: first.Digest}) != first.Size {
			t.Fatalf("%+v does not count for the disk budget: %v", first, err)
		}
		s.disk.RemoveNow([]content.Digest{first.Digest})
		if again, err := s.FindDelta(t.Context(), l.delta(0), true); err != nil || again != first || s.Stats().Made != 2 {
			t.Errorf("after it was evicted: %+v, %v", again, err)
		}
	})
}
