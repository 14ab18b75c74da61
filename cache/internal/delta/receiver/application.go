package receiver

import (
	"context"
	"errors"
	"io"
	"sync"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/delta"
)

// application fetches a delta and applies it.
type application struct {
	parts  chan []byte // the layer from its first byte on; each is valid until the next is received. Closed when err is set
	err    error
	cancel context.CancelFunc

	ctx     context.Context
	buffers [2][]byte
}

func (r *Receiver) startApplication(ctx context.Context, size int64, s *search) *application {
	d := s.delta
	r.cache.RecordDelta(d.Layer.Digest, s.found.Digest)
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
		if a.err = r.codec.Apply(a.ctx, a, in, delta.Target{Digest: d.Layer.Digest, Size: size}, s.old); a.err != nil {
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
