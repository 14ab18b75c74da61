package inflight

import (
	"context"
	"io"
)

// Reader returns a reader that charges what it reads from r to the memory budget, until the cache has finished with the request. While
// the budget is used up, reads wait if mayWait is set, and otherwise fail with ErrMustWait.
func Reader(ctx context.Context, r io.Reader, mayWait bool) io.Reader {
	return FetchOf(ctx).Reader(ctx, r, mayWait)
}

// Reserve waits until a Reader can read n more bytes. If that takes too long, it returns ErrExhausted and cancels the request.
func Reserve(ctx context.Context, n int64) error { return FetchOf(ctx).Reserve(ctx, n) }
