// Package backpressure lets a content.Source take part in the limits of the cache that calls it. A source that reads manifests or lists
// into memory charges them to the cache's memory budget, and one that limits its downloads reports when one has to wait.
//
// All functions take the context that the cache has passed to the source. With any other context they impose no limit.
package backpressure

import (
	"context"
	"io"

	"github.com/tidepool-oci/tidepool/cache/inflight"
)

var (
	// ErrExhausted means that a request has waited for memory in vain, or that it had stalled and its memory was reclaimed for others. It
	// is also a content.ErrUnavailable.
	ErrExhausted = inflight.ErrExhausted

	// ErrMustWait is the error of a Reader that has no memory and may not wait. What it has read is no longer charged, so the caller
	// should discard that, call Reserve, and repeat its request.
	ErrMustWait = inflight.ErrMustWait
)

// Reader returns a reader that charges what it reads from r to the memory budget, until the cache has finished with the request. While
// the budget is used up, reads wait if mayWait is set, and otherwise fail with ErrMustWait.
func Reader(ctx context.Context, r io.Reader, mayWait bool) io.Reader {
	return inflight.FetchOf(ctx).Reader(ctx, r, mayWait)
}

// Reserve waits until a Reader can read n more bytes. If that takes too long, it returns ErrExhausted and cancels the request.
func Reserve(ctx context.Context, n int64) error { return inflight.FetchOf(ctx).Reserve(ctx, n) }

// AwaitSlot tells the cache that a download is waiting for another one from the same registry to end, until done is called. The cache may
// then interrupt a download that a slow client is holding up.
func AwaitSlot(ctx context.Context) (done func()) { return inflight.AwaitSlot(ctx) }
