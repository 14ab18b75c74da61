package upstream

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// body is an answer's body. A read fails if no byte arrives for a while; pauses between reads do not count. It returns
// io.EOF only if exactly the announced bytes arrived.
type body struct {
	r     *response
	left  int64 // bytes still to come; negative: not announced
	pos   int64 // of the next byte, in the whole content
	watch *time.Timer
	stalls
	ended error // what every Read after the last returns; only the reader touches it

	count   func(n int)
	brought atomic.Bool // anything
	once    sync.Once
	done    func()
	visit   *visit // of the fetch that it is the result of; nil: that has other results
}

// newBody wraps r's body, of which left bytes were announced.
func newBody(r *response, left int64, count func(int), done func()) *body {
	b := &body{r: r, left: left, count: count, done: done, stalls: stallsOf(r)}
	if r.StatusCode == http.StatusPartialContent {
		b.pos = r.asked.off
	}
	b.watch = time.AfterFunc(time.Hour, func() { r.cancel(errStalled) })
	b.watch.Stop()
	return b
}

func (b *body) Read(p []byte) (int, error) {
	if b.ended != nil {
		return 0, b.ended
	}
	var extra [1]byte
	switch {
	case b.left == 0:
		p = extra[:] // to see that nothing follows
	case b.left > 0 && int64(len(p)) > b.left:
		p = p[:b.left]
	}
	b.watch.Reset(b.stallLimit())
	n, err := b.r.Body.Read(p)
	b.watch.Stop()
	b.count(n)
	b.pos += int64(n)
	if n > 0 {
		b.brought.Store(true)
		if wait := b.r.lines.take(b.r.ctx, n); wait != nil && err == nil {
			err = wait
		}
	}
	if b.left == 0 {
		return 0, b.end(n, err)
	}
	if b.left > 0 {
		b.left -= int64(n)
	}
	if err != nil {
		return n, b.end(0, err)
	}
	return n, nil
}

// end translates the error of the last read and finishes the request.
func (b *body) end(extra int, err error) error {
	short := "the response is incomplete"
	if b.left > 0 {
		short = fmt.Sprintf("the response ended %d bytes early", b.left)
	}
	switch {
	case extra > 0:
		err = b.broken(nil, "the response is longer than announced")
	case err == nil: // nothing yet behind the last byte announced
		return nil
	case err == io.EOF && b.left <= 0:
		b.ended = io.EOF
		b.settle(nil)
		return io.EOF
	case errors.Is(context.Cause(b.r.ctx), errStalled):
		err = b.stalled()
	case err == io.EOF || errors.Is(err, io.ErrUnexpectedEOF):
		err = b.broken(io.ErrUnexpectedEOF, short)
	case b.r.ctx.Err() != nil: // our own reason comes before the transport's
		err = context.Cause(b.r.ctx)
	default:
		err = b.broken(err, b.r.clean(err.Error()))
	}
	b.ended = err
	b.settle(err)
	return err
}

func (b *body) broken(cause error, text string) error {
	f := brokenAt(b.r.host, stepBody, "%s", text)
	f.cause = cause
	return f
}

// Close closes the body and finishes the request.
func (b *body) Close() error {
	b.settle(nil)
	return nil
}

// settle finishes the request. err is how it ended: nil for read to the end or given up.
func (b *body) settle(err error) {
	b.once.Do(func() {
		b.watch.Stop()
		b.r.cancel(context.Canceled)
		_ = b.r.Body.Close()
		b.done()
		if b.visit != nil {
			b.visit.brought = b.brought.Load()
			b.visit.leave(err)
		}
	})
}
