package receiver

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/delta"
)

// search asks for the deltas of a layer until it has a good one, and opens its old layers.
type search struct {
	r    *Receiver
	fast int64 // the rate of a link on which no delta is wanted

	slow      chan struct{} // closed when it is clear that the search takes a while
	turnsSlow func()
	isComing  atomic.Bool   // a delta is being made, or its base is being fetched
	done      chan struct{} // closed when the fields below are set

	err   error
	delta content.Delta
	found content.Desc
	old   []delta.Layer
	undo  []func() // what release does
}

// offer is a delta to ask for.
type offer struct {
	content.Delta
	flights []*flight // of its old layers, to wait for
}

const (
	// askEvery is the shortest time between two requests for a delta. An upstream that has begun to make it holds a request longer.
	askEvery = time.Second
	// lookEvery is how often the search looks whether the link is measured.
	lookEvery = 50 * time.Millisecond
	// goodPercent is the size of a delta, compared with its layer, up to which no further base is tried.
	goodPercent = 40
)

var errFastLink = errors.New("the link is fast")

// startSearch tries the offers for a layer of some size in turn.
func (r *Receiver) startSearch(ctx context.Context, offers []offer, size, fast int64) *search {
	s := &search{r: r, fast: fast, slow: make(chan struct{}), done: make(chan struct{})}
	s.turnsSlow = sync.OnceFunc(func() { close(s.slow) })
	go func() {
		defer close(s.done)
		if s.err = s.findBest(ctx, offers, size); s.err == nil {
			s.err = s.prepare(ctx)
		}
	}()
	return s
}

func (s *search) findBest(ctx context.Context, offers []offer, size int64) error {
	err := content.ErrNotFound
	for _, o := range offers {
		if len(o.flights) > 0 {
			s.isComing.Store(true)
			s.turnsSlow()
		}
		d := s.r.awaitFlights(ctx, o.Delta, o.flights)
		if len(d.From) == 0 {
			continue
		}
		var found content.Desc
		if found, err = s.find(ctx, d); err == nil && (s.found.Size == 0 || found.Size < s.found.Size) {
			s.delta, s.found = d, found
		}
		if err == nil && found.Size*100 <= size*goodPercent || err != nil && !errors.Is(err, content.ErrNotFound) {
			break
		}
	}
	if s.found.Size > 0 {
		return nil
	}
	return err
}

// find returns a delta when it is made.
func (s *search) find(ctx context.Context, d content.Delta) (content.Desc, error) {
	for asked := false; ; {
		pause := lookEvery
		slow, known := s.r.isSlow(d.Layer.Registry, s.fast)
		if !slow {
			return content.Desc{}, errFastLink
		}
		if known {
			began := time.Now()
			found, err := s.r.o.Upstream().FindDelta(ctx, d, asked)
			if err == nil || content.IsFinal(err) {
				return found, err
			}
			s.isComing.Store(errors.Is(err, content.ErrPending))
			pause = askEvery - time.Since(began)
			if !asked {
				pause, asked = 0, true
			}
		}
		s.turnsSlow()
		if err := system.Sleep(ctx, max(0, pause)); err != nil {
			return content.Desc{}, err
		}
	}
}

// prepare waits until one more delta may be applied, and opens the old layers.
func (s *search) prepare(ctx context.Context) error {
	s.isComing.Store(true)
	running := s.r.applying
	if s.delta.Unpacked {
		running = s.r.unpacking
	}
	select {
	case running <- struct{}{}:
		s.undo = append(s.undo, func() { <-running })
	case <-ctx.Done():
		return ctx.Err()
	}
	for _, digest := range s.delta.From {
		old, open, err := s.r.openOld(ctx, s.delta, digest)
		if err != nil {
			return err
		}
		s.old, s.undo = append(s.old, old), append(s.undo, func() { _ = open.Close() })
	}
	return nil
}

// release closes the old layers, and lets another delta be applied. It waits for the end of the search.
func (s *search) release() {
	<-s.done
	for _, undo := range s.undo {
		undo()
	}
}
