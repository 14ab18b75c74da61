// Package receiver gets new layers from another tidepool as deltas. To the cache it is the source of these layers, so their downloads
// are shared, verified and continued as all others are.
package receiver

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/delta"
	"github.com/tidepool-oci/tidepool/cache/internal/disk"
)

// Mode says when deltas are asked for.
type Mode uint8

// Auto asks for them if the line is slow.
const (
	Auto Mode = iota
	Always
	Never
)

// Upstream is the client of the registries.
type Upstream interface {
	content.Source
	content.DeltaSource
	// Line returns whether a registry is known to be a tidepool, and how many bytes a second it has sent lately; 0: not measured.
	Line(registry string) (isTidepool bool, rate int64)
}

// Place opens layers that are stored elsewhere at this site. It never fetches them from a registry.
type Place interface {
	OpenStored(ctx context.Context, layer content.Ref, want content.Want) (content.Answer, error)
}

// Options configures a Receiver.
type Options struct {
	Upstream  func() Upstream
	Mode      func() Mode
	Earlier   func(ctx context.Context, layer content.Ref) content.Earlier
	Elsewhere []Place            // optional
	Saved     func(bytes uint64) // is told what Stats.Saved grows by
}

// Stored opens a layer on this machine, if the client of ctx may read it.
type Stored func(ctx context.Context, layer content.Ref) (delta.Layer, io.Closer, error)

// Receiver is the content.Source for the registries. It must be closed.
type Receiver struct {
	o      Options
	stored Stored
	log    *zap.Logger

	deltas, copies *downloads                                // of deltas, and of old layers that are stored elsewhere
	applying       chan struct{}                             // has a value for each delta that is applied
	whole          *lru.Cache[content.RequestKey, time.Time] // layers that have no delta, and since when

	applied, failed atomic.Uint64
	rebuilt         atomic.Uint64 // bytes of layers that came from deltas

	mu    sync.Mutex
	saved uint64
}

const (
	// fastLine is the rate in bytes a second from which a layer comes sooner than its delta is made and applied: 200 Mbit/s.
	fastLine = 25_000_000
	// minSize is the smallest layer or range for which another request is worthwhile.
	minSize = 128 << 10
	// maxApplying is how many deltas are applied at a time. Clients pull three layers at a time, and three more are fetched ahead.
	maxApplying = 8
	// answerTime is how long the download of a layer waits for the choice of old layers, and then for a delta that is made already.
	answerTime = 3 * time.Second
	// wholeFor is how long no delta of a layer is asked for after there was none.
	wholeFor, maxWhole = time.Hour, 1024
)

// New returns a Receiver.
func New(o Options, stored Stored, store *disk.Store, log *zap.Logger) *Receiver {
	r := &Receiver{
		o: o, stored: stored, log: log, applying: make(chan struct{}, maxApplying),
		deltas: newDownloads(store, disk.Kept, log), copies: newDownloads(store, disk.Passing, log),
	}
	r.whole, _ = lru.New[content.RequestKey, time.Time](maxWhole) // fails only for a size below 1
	return r
}

// Close ends the downloads of deltas. A later process continues them.
func (r *Receiver) Close() {
	r.deltas.close()
	r.copies.close()
}

// Stats counts since the start.
type Stats struct {
	Applied  uint64 // layers, or ranges of them, that deltas have completed
	Failed   uint64 // deltas that were wrong, or could not be fetched
	Received uint64 // bytes of deltas
	Saved    uint64 // bytes that the layers would have needed more
}

// Stats returns the counters.
func (r *Receiver) Stats() Stats {
	r.mu.Lock()
	defer r.mu.Unlock()
	return Stats{r.applied.Load(), r.failed.Load(), r.deltas.all.Fetched.Load(), r.saved}
}

// countSaved is called when a delta has ended. Deltas that gave nothing count against those that did.
func (r *Receiver) countSaved() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if rebuilt, received := r.rebuilt.Load(), r.deltas.all.Fetched.Load(); rebuilt > received+r.saved {
		r.o.Saved(rebuilt - received - r.saved)
		r.saved = rebuilt - received
	}
}

// Resolve implements content.Source.
func (r *Receiver) Resolve(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	return r.o.Upstream().Resolve(ctx, ref, want)
}

// Open implements content.Source.
func (r *Receiver) Open(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	upstream := r.o.Upstream()
	if !r.mayHaveDelta(content.RequestOf(ctx, ref), want) {
		return upstream.Open(ctx, ref, want)
	}
	isTidepool, _ := upstream.Line(ref.Registry)
	var b *body
	if isTidepool {
		if b = r.newBody(ctx, ref, want); b != nil && b.beginsWithDelta() {
			return content.Answer{Desc: content.Desc{Digest: ref.Digest, Size: b.size}, Off: want.Off, Body: b, Delta: true}, nil
		}
	}
	a, err := upstream.Open(ctx, ref, want)
	if isNow, _ := upstream.Line(ref.Registry); isNow && !isTidepool && err == nil { // the first answer since the start
		b = r.newBody(ctx, ref, want)
	}
	switch {
	case b == nil:
	case err != nil || a.Size != b.size || a.Off != want.Off || b.search == nil:
		_ = b.Close()
	default: // further connections would each apply the delta
		b.plain, b.hasMore, a.Body, a.More = a.Body, a.More != nil && a.More.Connections() > 1, b, nil
	}
	return a, err
}

func (r *Receiver) mayHaveDelta(req content.Request, want content.Want) bool {
	if req.Ref.Kind != content.KindBlob || want.HeldOnly || want.N >= 0 && want.N < minSize || r.o.Mode() == Never {
		return false
	}
	since, isWhole := r.whole.Get(req.Key())
	return req.Doubts == 0 && (!isWhole || time.Since(since) > wholeFor) // a delta may be why the last download had another digest
}

// isSlow reports whether the line to a registry is slow enough for deltas, and whether that is known.
func (r *Receiver) isSlow(registry string) (slow, known bool) {
	if r.o.Mode() == Always {
		return true, true
	}
	_, rate := r.o.Upstream().Line(registry)
	return rate < fastLine, rate > 0
}

// newBody returns the body for a range of a layer, and begins the search for its delta. It is nil if there will be none.
func (r *Receiver) newBody(ctx context.Context, layer content.Ref, want content.Want) *body {
	if slow, _ := r.isSlow(layer.Registry); !slow {
		return nil
	}
	limited, cancel := context.WithTimeout(forOldLayers(ctx), answerTime)
	defer cancel()
	earlier := r.o.Earlier(limited, layer)
	b := &body{r: r, delta: content.Delta{Layer: layer}, size: earlier.Size, pos: want.Off, end: earlier.Size}
	if want.N >= 0 {
		b.end = min(b.end, want.Off+want.N)
	}
	if b.end-b.pos < minSize {
		return nil
	}
	for _, offer := range earlier.Offers {
		b.delta.From = slices.DeleteFunc(slices.Clone(offer), func(d content.Digest) bool { return !r.has(limited, layer.Blob(d)) })
		if len(b.delta.From) > 0 {
			b.ctx, b.cancel = context.WithCancel(ctx)
			b.search = r.startSearch(b.ctx, b.delta)
			return b
		}
	}
	return nil
}

// forOldLayers returns ctx with the client's login, but without what belongs to the download of the new layer.
func forOldLayers(ctx context.Context) context.Context {
	req := content.RequestOf(ctx, content.Ref{})
	return content.Request{Caller: req.Caller, Login: req.Login, Hops: req.Hops}.Context(ctx)
}

// has reports whether this site has an old layer that the client may read.
func (r *Receiver) has(ctx context.Context, layer content.Ref) bool {
	if _, open, err := r.stored(ctx, layer); err == nil {
		return open.Close() == nil
	}
	a, err := r.openElsewhere(ctx, layer, content.Want{N: 1})
	return err == nil && a.Body.Close() == nil
}

func (r *Receiver) openElsewhere(ctx context.Context, layer content.Ref, want content.Want) (content.Answer, error) {
	all := content.ErrNotHeld
	for _, place := range r.o.Elsewhere {
		a, err := place.OpenStored(ctx, layer, want)
		if err == nil {
			return a, nil
		}
		all = errors.Join(all, err)
	}
	return content.Answer{}, all
}

// openOld opens an old layer. One that is stored elsewhere is copied, because a delta reads it in any order.
func (r *Receiver) openOld(ctx context.Context, layer content.Ref) (delta.Layer, io.Closer, error) {
	ctx = forOldLayers(ctx)
	if old, open, err := r.stored(ctx, layer); err == nil {
		return old, open, nil
	}
	return r.copies.fetchFile(ctx, layer, func(ctx context.Context, want content.Want) (content.Answer, error) {
		return r.openElsewhere(ctx, layer, want)
	})
}
