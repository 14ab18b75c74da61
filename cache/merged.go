package cache

import (
	"context"
	"errors"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// requestKey identifies requests that are merged into one. A request that must not wait for another member is not
// merged with one that may.
type requestKey struct {
	content.RequestKey
	direct bool
}

func mergeKey(req Request) requestKey { return requestKey{req.Key(), req.Direct()} }

// merged returns req as it is made for all requests that are merged into it.
func (c *Cache) merged(req Request) Request {
	if req.Direct() || c.owns(req.Ref) {
		return req.WithDirect()
	}
	return req
}

// doWithRetry calls fn for req, or waits for another request that has already called it. If that one failed with an error
// that may not apply to this request, it calls fn once more. See Group.Do.
func doWithRetry[V any](ctx context.Context, g *Group[requestKey, V], req Request, timeout time.Duration,
	fn func(context.Context, Request) (V, error)) (v V, joined bool, err error) {
	call := func(ctx context.Context) (V, error) { return fn(ctx, req) }
	v, joined, err = g.Do(ctx, mergeKey(req), timeout, call)
	if joined && othersLimit(req, err) {
		v, joined, err = g.Do(ctx, mergeKey(req), timeout, call)
	}
	return v, joined, err
}

// othersLimit reports whether err is a rate limit that applied only to the merged request's first caller, so that a
// retry may succeed. This is so if the first caller had a stale copy and so did not use up any pulls. A limit on
// requests of all kinds applies to both.
func othersLimit(req Request, err error) bool {
	limit, ok := errors.AsType[*LimitedError](err)
	return ok && limit.Of != LimitOnRequests && !req.Spare
}
