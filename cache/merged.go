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
	only   content.Requester // merged only with this requester's; zero: with anybody's
}

func mergeKey(req Request) requestKey { return requestKey{RequestKey: req.Key(), direct: req.Direct()} }

// merged returns req as it is made for all requests that are merged into it.
func (c *Cache) merged(req Request) Request {
	if req.Direct() || c.owns(req.Ref) {
		return req.WithDirect()
	}
	return req
}

// doWithRetry calls fn for req, or waits for another request that has already called it. If the result of that one may not apply to this
// request, it calls fn once more. See Group.Do.
func doWithRetry(ctx context.Context, g *Group[requestKey, answer], req Request, timeout time.Duration,
	fn func(context.Context, Request) (answer, error)) (a answer, joined bool, err error) {
	key, call := mergeKey(req), func(ctx context.Context) (answer, error) { return fn(ctx, req) }
	a, joined, err = g.Do(ctx, key, timeout, call)
	own := content.RequesterOf(ctx)
	isForAnother := func() bool {
		return joined && (isPersonal(err) || a.isPersonal || a.isPolled && own.Purpose != content.ToPoll)
	}
	if isForAnother() || joined && othersLimit(req, err) {
		a, joined, err = g.Do(ctx, key, timeout, call)
	}
	if isForAnother() { // the other client keeps asking
		key.only = own
		a, joined, err = g.Do(ctx, key, timeout, call)
	}
	return a, joined, err
}

// isPersonal reports whether the source has refused a request only because of its content.Requester.
func isPersonal(err error) bool {
	limit, ok := errors.AsType[*LimitedError](err)
	return ok && limit.Personal || errors.Is(err, ErrNotHeld)
}

// othersLimit reports whether err is a rate limit that applied only to the merged request's first caller, so that a
// retry may succeed. This is so if the first caller had a stale copy and so did not use up any pulls. A limit on
// requests of all kinds applies to both.
func othersLimit(req Request, err error) bool {
	limit, ok := errors.AsType[*LimitedError](err)
	return ok && limit.Of != LimitOnRequests && !req.Spare
}
