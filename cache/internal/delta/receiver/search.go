package receiver

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/delta"
	"github.com/tidepool-oci/tidepool/cache/system"
)

// search asks for a delta until it is made, and opens its old layers.
type search struct {
	slow chan struct{} // closed when it is clear that the search takes a while
	done chan struct{} // closed when the fields below are set

	err   error
	found content.Desc
	old   []delta.Layer
	undo  []func() // what release does
}

const (
	// askEvery is the shortest time between two requests for a delta. An upstream that has begun to make it holds a request longer.
	askEvery = time.Second
	// lookEvery is how often the search looks whether the line is measured.
	lookEvery = 50 * time.Millisecond
)

var errFastLine = errors.New("the line is fast")

func (r *Receiver) startSearch(ctx context.Context, d content.Delta) *search {
	s := &search{slow: make(chan struct{}), done: make(chan struct{})}
	go func() {
		defer close(s.done)
		if s.found, s.err = r.find(ctx, d, sync.OnceFunc(func() { close(s.slow) })); s.err == nil {
			s.err = r.prepare(ctx, d, s)
		}
	}()
	return s
}

// find returns a delta when it is made. It calls waits before it waits for anything but the first answer.
func (r *Receiver) find(ctx context.Context, d content.Delta, waits func()) (content.Desc, error) {
	for asked := false; ; {
		pause := lookEvery
		slow, known := r.isSlow(d.Layer.Registry)
		if !slow {
			return content.Desc{}, errFastLine
		}
		if known {
			began := time.Now()
			found, err := r.o.Upstream().FindDelta(ctx, d, asked)
			if err == nil || content.IsFinal(err) {
				return found, err
			}
			pause = askEvery - time.Since(began)
			if !asked {
				pause, asked = 0, true
			}
		}
		waits()
		if err := system.Sleep(ctx, max(0, pause)); err != nil {
			return content.Desc{}, err
		}
	}
}

// prepare waits until one more delta may be applied, and opens the old layers.
func (r *Receiver) prepare(ctx context.Context, d content.Delta, s *search) error {
	select {
	case r.applying <- struct{}{}:
		s.undo = append(s.undo, func() { <-r.applying })
	case <-ctx.Done():
		return ctx.Err()
	}
	for _, digest := range d.From {
		old, open, err := r.openOld(ctx, d.Layer.Blob(digest))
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

// application fetches a delta and applies it.
type application struct {
	parts  chan []byte // the layer from its first byte on; each is valid until the next is received. Closed when err is set
	err    error
	cancel context.CancelFunc

	ctx     context.Context
	buffers [2][]byte
}

func (r *Receiver) startApplication(ctx context.Context, d content.Delta, size int64, s *search) *application {
	a := &application{parts: make(chan []byte)}
	a.ctx, a.cancel = context.WithCancel(ctx)
	req := content.RequestOf(ctx, d.Layer)
	open := func(ctx context.Context, want content.Want) (content.Answer, error) {
		answer, err := r.o.Upstream().OpenDelta(req.Context(ctx), d, want)
		if err == nil && answer.Desc != s.found {
			return content.Answer{}, errors.Join(content.ErrNotFound, answer.Body.Close()) // it was made again, by another version
		}
		return answer, err
	}
	go func() {
		defer close(a.parts)
		defer s.release()
		in, out := io.Pipe()
		var fetching sync.WaitGroup
		fetching.Go(func() { _ = out.CloseWithError(r.deltas.send(a.ctx, out, d.Layer.Blob(s.found.Digest), open)) })
		if a.err = delta.Apply(a.ctx, a, in, delta.Target{Digest: d.Layer.Digest, Size: size}, s.old); a.err != nil {
			a.cancel()
		}
		_ = in.Close()
		fetching.Wait()
	}()
	return a
}

// Write passes on a part of the layer. The next one is made while it is read.
func (a *application) Write(p []byte) (int, error) {
	a.buffers = [2][]byte{append(a.buffers[1][:0], p...), a.buffers[0]}
	select {
	case a.parts <- a.buffers[0]:
		return len(p), nil
	case <-a.ctx.Done():
		return 0, a.ctx.Err()
	}
}

// stop ends the application, and waits for that.
func (a *application) stop() {
	a.cancel()
	for range a.parts {
	}
}
