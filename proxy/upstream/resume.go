package upstream

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// resumableBody is the body of a blob. When a read is overdue, it races a request for the remaining bytes, and continues with whichever
// delivers the next byte first. That cures a dead connection or endpoint, and costs no time if the server has only paused, as for a virus scan.
type resumableBody struct {
	ctx     context.Context
	cancel  context.CancelFunc
	release func() // frees the download slot
	source  *blobRanges

	size   int64 // of the blob; negative: unknown
	offset int64 // of the next byte
	end    int64 // of the range; -1: it reaches to the end of the blob

	// rescue is the race for the pending read. The watchdog sets it, and the reader takes it once the watchdog has stopped.
	rescue *rescue

	mu      sync.Mutex // Close may interrupt Read, which alone replaces current
	current *body
}

// rescue connects a stalled read to its race.
type rescue struct {
	readEnded   chan error
	replacement chan *body // nil unless another request has won
}

// resumable makes the body of a survive stalls. It calls release when the body has ended.
func resumable(ctx context.Context, a content.Answer, release func()) content.Answer {
	first := bodyOf(a)
	r := &resumableBody{release: release, source: first.source, size: a.Size, offset: a.Off, end: endOf(a)}
	r.ctx, r.cancel = context.WithCancel(ctx)
	context.AfterFunc(r.ctx, release) // Its reader may be stuck on a hanging disk, and never close it.
	r.use(first)
	a.Body = r
	return a
}

// endOf returns the end of a response's range, or -1 if that is the end of the blob.
func endOf(a content.Answer) int64 {
	length := bodyOf(a).left
	if length < 0 || a.Off+length == a.Size {
		return -1
	}
	return a.Off + length
}

func (r *resumableBody) use(b *body) {
	b.watch(b.attempt.supervise(&monitor{limit: overdueAfter, cancel: b.r.cancel, onChange: func(stall *upstreamError) {
		if stall != nil {
			r.startRescue(b, stall)
		}
	}}))
	r.mu.Lock()
	defer r.mu.Unlock()
	r.current = b
	if r.ctx.Err() != nil {
		_ = b.Close() // Close has missed this one.
	}
}

func (r *resumableBody) Read(p []byte) (int, error) {
	n, err := r.current.Read(p)
	if next := r.endRescue(n, err); next != nil {
		_ = r.current.Close() // The replacement repeats whatever this read has returned.
		r.use(next)
		return r.Read(p)
	}
	r.offset += int64(n)
	if err != nil {
		_ = r.Close()
	}
	return n, err
}

// Close always returns nil.
func (r *resumableBody) Close() error {
	defer r.release()
	r.mu.Lock()
	defer r.mu.Unlock()
	defer r.cancel()
	return r.current.Close()
}

// maxRefusedHedges gives a server that has paused, and that allows only one connection, time to continue.
const maxRefusedHedges = 2

var errOtherRange = errors.New("the response has another range than the one that has stalled")

// isUnusable reports whether a server has responded in a way that cannot continue a stalled body, and would do so again.
func isUnusable(err error) bool {
	return errors.Is(err, errOtherRange) || errors.Is(err, content.ErrCorrupt)
}

// startRescue enters a stalled read into a race with the other endpoints, and with hedges at its own.
func (r *resumableBody) startRescue(stalled *body, stall *upstreamError) {
	if stalled.left == 0 { // Only the end of a chunked response is missing, so there is nothing to request.
		stalled.r.cancel(stall)
		return
	}
	want := content.Want{Off: r.offset, N: -1}
	if r.end >= 0 {
		want.N = r.end - r.offset
	}
	c := r.source.client
	own := stalled.source.e
	endpoints, _ := c.endpointsFor(r.ctx)
	others := slices.DeleteFunc(endpoints, func(e *endpoint) bool { return e == own })
	var refusals atomic.Int32
	race := c.newRace(c.hedges.blobs, others, func(ctx context.Context, e *endpoint) (content.Answer, error) {
		a, err := r.openRest(ctx, e, want)
		if err == nil {
			return a, nil
		}
		isRefusal := ctx.Err() == nil && !errors.Is(err, content.ErrLimited)
		if e == own && isRefusal && (refusals.Add(1) == maxRefusedHedges || isUnusable(err)) {
			stalled.r.cancel(stall) // The download's own retry may do better once this response is closed, or else fails.
		}
		// The stalled response shows that the blob exists, so not even a 404 is the endpoint's answer.
		return content.Answer{}, refused(content.ErrUnavailable, "%v", err)
	})
	rescue := &rescue{readEnded: make(chan error, 1), replacement: make(chan *body, 1)}
	race.enter(r.ctx, own, stall, func(ctx context.Context, _ *endpoint) (content.Answer, error) {
		defer context.AfterFunc(ctx, func() { stalled.r.cancel(context.Cause(ctx)) })()
		err := <-rescue.readEnded
		if err == nil {
			monitorOf(ctx).setStall(nil)
		}
		return content.Answer{}, err
	})
	r.rescue = rescue
	go func() {
		a, _ := race.run(r.ctx) // If all fail, the reader returns the stalled read's own error.
		rescue.replacement <- bodyOf(a)
	}()
}

// endRescue reports the result of a read to its race, if it had one, and returns the body to continue with instead.
func (r *resumableBody) endRescue(n int, err error) *body {
	rescue := r.rescue
	if rescue == nil {
		return nil
	}
	r.rescue = nil
	if n > 0 || err == io.EOF {
		err = nil
	}
	rescue.readEnded <- err
	return <-rescue.replacement
}

// openRest requests the remaining bytes from e, and waits for the first of them.
func (r *resumableBody) openRest(ctx context.Context, e *endpoint, want content.Want) (content.Answer, error) {
	a, err := r.source.client.attempt(ctx, e, r.source.ref, func(ctx context.Context, e *endpoint) (content.Answer, error) {
		return r.source.at(e).ask(ctx, want)
	})
	if err != nil {
		return a, err
	}
	b := bodyOf(a)
	if a.Size < 0 {
		a.Size = r.size
	}
	if endOf(a) != r.end {
		err = errOtherRange
	} else if _, err = io.CopyN(io.Discard, b, want.Off-a.Off); err == nil { // A server without ranges starts over.
		err = b.peek()
	}
	if err != nil {
		_ = b.Close()
	}
	return a, err
}
