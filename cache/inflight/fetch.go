package inflight

import (
	"cmp"
	"context"
	"errors"
	"io"
	"sync"
)

// Overhead is how many bytes a document takes, for each of its own, while it is being received and parsed.
const Overhead = 4

// Fetch is the memory for one request for a manifest or a list. It travels in the request's context, and is charged for the bytes that
// arrive. A nil Fetch has no limit.
type Fetch struct {
	lease  *Lease
	cancel context.CancelCauseFunc

	mu       sync.Mutex
	received int64
	covered  int64 // how many bytes may be received before the lease has to grow
}

type fetchKey struct{}

// StartFetch returns the context for a request. If the request stalls while others wait for memory, the context is canceled with the
// cause ErrExhausted.
func (b *Budget) StartFetch(ctx context.Context) (context.Context, *Fetch) {
	ctx, cancel := context.WithCancelCause(ctx)
	f := &Fetch{cancel: cancel, covered: Free}
	f.lease = b.NewLease(func() { cancel(ErrExhausted) })
	return context.WithValue(ctx, fetchKey{}, f), f
}

// FetchOf returns the Fetch in a context, or nil.
func FetchOf(ctx context.Context) *Fetch {
	f, _ := ctx.Value(fetchKey{}).(*Fetch)
	return f
}

// Release gives the memory back. The context stays valid, because a response's body may still depend on it.
func (f *Fetch) Release() { f.lease.Release() }

// Close is Release, and also cancels the context. It must always be called.
func (f *Fetch) Close() {
	f.Release()
	f.cancel(nil)
}

// ErrMustWait is the error of a reader that cannot get memory immediately, and may not wait.
var ErrMustWait = errors.New("there is no memory for this response now")

// Reader returns a reader that charges what it reads from r. If there is no memory, it waits if mayWait is set, and otherwise fails with
// ErrMustWait.
func (f *Fetch) Reader(ctx context.Context, r io.Reader, mayWait bool) io.Reader {
	if f == nil {
		return r
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return &chargedReader{Reader: r, fetch: f, ctx: ctx, mayWait: mayWait, start: f.received}
}

type chargedReader struct {
	io.Reader
	fetch   *Fetch
	ctx     context.Context
	mayWait bool
	start   int64 // what the fetch had received before this response
}

func (r *chargedReader) Read(p []byte) (int, error) {
	f := r.fetch
	if err := context.Cause(r.ctx); errors.Is(err, ErrExhausted) {
		return 0, err
	}
	n, err := r.Reader.Read(p[:min(len(p), minProgress)])
	f.mu.Lock()
	defer f.mu.Unlock()
	f.received += int64(n)
	f.lease.Moved(int64(n))
	short := f.received - f.covered
	switch {
	case short <= 0:
	case f.lease.TryGrow(short * Overhead):
		f.covered = f.received
	case r.mayWait:
		err = cmp.Or(f.reserve(r.ctx, 0), err)
	default:
		f.forgetSince(r.start)
		return 0, ErrMustWait
	}
	return n, err
}

// forgetSince gives back the memory for a response that is abandoned.
func (f *Fetch) forgetSince(start int64) {
	f.received = start
	keep := min(max(start, Free), f.covered)
	f.lease.Shrink((f.covered - keep) * Overhead)
	f.covered = keep
}

// Reserve waits until there is memory for n more bytes. If that fails, it cancels the request's context, so that the failure is not
// blamed on the registry.
func (f *Fetch) Reserve(ctx context.Context, n int64) error {
	if f == nil {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.reserve(ctx, n)
}

func (f *Fetch) reserve(ctx context.Context, n int64) error {
	short := f.received + n - f.covered
	if short <= 0 {
		return nil
	}
	if err := f.lease.Grow(ctx, short*Overhead); err != nil {
		if errors.Is(err, ErrExhausted) {
			f.cancel(err)
		}
		return err
	}
	f.covered += short
	return nil
}
