package fetch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/inflight"
)

// call calls the source. A manifest or a list that the source reads into memory is charged to the budget for documents meanwhile.
func (f *Fetcher) call(ctx context.Context, req Request, want content.Want, call sourceCall) (content.Answer, error) {
	ctx = req.Context(f.observingTTL(ctx, req.Ref))
	if req.Ref.Kind == content.KindBlob {
		return call.do(ctx, req.Ref, want)
	}
	endTurn, err := f.turns.take(ctx, req.Ref.Registry)
	if err != nil {
		return content.Answer{}, err
	}
	defer endTurn()
	ctx, memory := f.store.Disk.Documents.StartFetch(ctx)
	defer memory.Release()
	a, err := call.do(ctx, req.Ref, want)
	if cause := context.Cause(ctx); err != nil && errors.Is(cause, inflight.ErrExhausted) {
		err = fmt.Errorf("%s: %w", req.Ref, cause)
	}
	if a.Body == nil {
		memory.Close()
		return a, err
	}
	_, isInMemory := a.Body.(io.WriterTo) // as a bytes.Reader is, and a connection is not
	a.Body = &documentBody{a.Body, memory, isInMemory && a.Size >= 0}
	return a, err
}

// documentBody ends the context of its request when it is closed.
type documentBody struct {
	io.ReadCloser
	fetch      *inflight.Fetch
	isInMemory bool
}

func (b *documentBody) Close() error {
	defer b.fetch.Close()
	return b.ReadCloser.Close()
}

// readBody reads up to limit+1 bytes of a document, and closes it. The caller must call release once it has parsed them.
func (f *Fetcher) readBody(ctx context.Context, a content.Answer, limit int64) (data []byte, release func(), err error) {
	budget := f.store.Disk.Documents
	body := io.LimitReader(a.Body, limit+1)
	if b, ok := a.Body.(*documentBody); ok && b.isInMemory { // waiting would only keep it there for longer
		lease := budget.NewLease(nil)
		lease.Charge(max(0, min(a.Size, limit)-inflight.Free) * inflight.Overhead)
		data, err = io.ReadAll(body)
		return data, lease.Release, cmp.Or(err, a.Body.Close())
	}
	ctx, memory := budget.StartFetch(ctx)
	data, err = io.ReadAll(memory.Reader(ctx, body, true))
	return data, memory.Close, cmp.Or(err, a.Body.Close())
}
