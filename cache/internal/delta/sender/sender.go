// Package sender makes deltas for other tidepools, each once, and keeps them like other cached content.
package sender

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/delta"
	"github.com/tidepool-oci/tidepool/cache/internal/disk"
)

// Cache is what a Sender needs of the cache.
type Cache interface {
	// Allows returns an error unless the client of ctx may read a layer.
	Allows(ctx context.Context, layer content.Ref) error
	// Fetch opens a layer for the client of ctx. If it is not stored, it waits for its download.
	Fetch(ctx context.Context, layer content.Ref) (delta.Layer, io.Closer, error)
	// AllowsBase and FetchBase are the same for an old layer of a delta.
	AllowsBase(ctx context.Context, d content.Delta, old content.Digest) error
	FetchBase(ctx context.Context, d content.Delta, old content.Digest) (delta.Layer, io.Closer, error)
	// RecordDelta records that a delta of a layer is stored.
	RecordDelta(layer, delta content.Digest)
	// Hint and LeaveHint keep a text over restarts. It may be lost.
	Hint(key string) string
	LeaveHint(key, text string)
}

// Sender is the content.DeltaSource that makes deltas. It must be closed.
type Sender struct {
	cache      Cache
	disk       *disk.Store
	log        *zap.Logger
	processors chan struct{} // has a value for each delta that is being made
	made, sent atomic.Uint64
	beginAhead atomic.Pointer[func()] // see WorkAhead

	closing context.Context
	close   context.CancelFunc
	running sync.WaitGroup

	mu     sync.Mutex
	jobs   map[content.Digest]*job                       // by name
	failed simplelru.LRUCache[content.Digest, time.Time] // by name
}

const (
	// maxWait is how long a request waits at most. Tidepools take an upstream for down that is silent for 15 seconds.
	maxWait = 5 * time.Second
	// maxJobs is how many deltas are made or wait for that. Each has up to twelve open files.
	maxJobs = 32
	// failedFor is how long a delta is not tried again after a failure that may pass.
	failedFor = time.Minute
	maxFailed = 1024
	// noDelta is the hint for layers that have no delta, or too large a one. Other hints are the digest of the delta.
	noDelta = "none"
)

// New returns a Sender that makes as many deltas at a time as it has processors. With none it has no deltas.
func New(c Cache, store *disk.Store, processors int, log *zap.Logger) *Sender {
	s := &Sender{cache: c, disk: store, log: log, processors: make(chan struct{}, processors), jobs: map[content.Digest]*job{}}
	s.failed, _ = simplelru.NewLRU[content.Digest, time.Time](maxFailed, nil) // fails only for a size below 1
	s.closing, s.close = context.WithCancel(context.Background())
	return s
}

// Close ends the work on deltas.
func (s *Sender) Close() {
	s.mu.Lock()
	s.close()
	s.mu.Unlock()
	s.running.Wait()
}

// Stats counts since the start.
type Stats struct {
	Made uint64 // deltas
	Sent uint64 // bytes of deltas
}

// Stats returns the counters.
func (s *Sender) Stats() Stats { return Stats{s.made.Load(), s.sent.Load()} }

// nameOf identifies a delta before it is made. It includes the repository: to be allowed a layer there that is not stored, a
// registry need not prove that it has the bytes.
func nameOf(d content.Delta) content.Digest {
	return content.Sum([]byte(d.Layer.String() + " " + d.FromText()))
}

func hintKey(name content.Digest) string { return "delta\x00" + name.Key() }

// FindDelta implements content.DeltaSource.
func (s *Sender) FindDelta(ctx context.Context, d content.Delta, wait bool) (content.Desc, error) {
	file, err := s.find(ctx, d, wait)
	if err != nil {
		return content.Desc{}, err
	}
	return content.Desc{Digest: file.Digest, Size: file.Size}, file.Close()
}

// OpenDelta implements content.DeltaSource.
func (s *Sender) OpenDelta(ctx context.Context, d content.Delta, want content.Want) (content.Answer, error) {
	file, err := s.find(ctx, d, false)
	if err != nil {
		return content.Answer{}, err
	}
	if want.N < 0 {
		want.N = file.Size
	}
	if want.Off == 0 {
		s.disk.Request(file.Digest, false)
		s.recordSent(d.Layer)
	}
	body := countedBody{io.NewSectionReader(file, want.Off, want.N), file, &s.sent}
	return content.Answer{Digest: file.Digest, Size: file.Size, Off: want.Off, Body: body}, nil
}

type countedBody struct {
	from io.Reader
	io.Closer
	count *atomic.Uint64
}

func (b countedBody) Read(p []byte) (int, error) {
	n, err := b.from.Read(p)
	b.count.Add(uint64(n))
	return n, err
}

// find opens a delta, or has it made.
func (s *Sender) find(ctx context.Context, d content.Delta, wait bool) (*disk.StoredFile, error) {
	limited, cancel := context.WithTimeout(ctx, maxWait)
	defer cancel()
	err := s.authorize(limited, d)
	if limited.Err() != nil {
		return nil, content.ErrPending
	}
	if err != nil {
		return nil, err
	}
	file, err := s.stored(ctx, d)
	if !errors.Is(err, content.ErrPending) {
		return file, err
	}
	done := s.start(ctx, d, false)
	if !wait || done == nil {
		return nil, content.ErrPending
	}
	select {
	case <-done:
		return s.stored(ctx, d)
	case <-limited.Done():
		return nil, content.ErrPending
	}
}

// authorize returns an error unless the client may read all layers of a delta.
func (s *Sender) authorize(ctx context.Context, d content.Delta) error {
	if cap(s.processors) == 0 {
		return content.NoDelta(d.Layer)
	}
	if err := s.cache.Allows(ctx, d.Layer); err != nil {
		return err
	}
	for _, old := range d.From {
		if s.cache.AllowsBase(ctx, d, old) != nil {
			return content.NoDelta(d.Layer)
		}
	}
	return nil
}

// stored opens a delta that is made. The error is ErrPending if it can be made.
func (s *Sender) stored(ctx context.Context, d content.Delta) (*disk.StoredFile, error) {
	name := nameOf(d)
	hint := s.cache.Hint(hintKey(name))
	if digest, err := content.ParseDigest(hint); err == nil {
		if file, ok := s.disk.Open(digest); ok && file.Verify(ctx) == nil {
			return file, nil
		} else if ok {
			_ = file.Close()
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if at, failed := s.failed.Peek(name); hint == noDelta || failed && time.Since(at) < failedFor {
		return nil, content.NoDelta(d.Layer)
	}
	return nil, content.ErrPending
}
