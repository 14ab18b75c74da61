package cache

import (
	"context"
	"errors"
	"fmt"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/tidepool-oci/tidepool/cache/content"
)

const (
	// defaultAbsence is long enough for a client that tries several names again and again. It is short enough for a
	// user who has just pushed the missing image.
	defaultAbsence = 30 * time.Second
	// maxPauses limits the memory that a client can use with requests for missing objects.
	maxPauses = 10_000
)

// askResolve asks the source for a digest, and askOpen for content.
func (c *Cache) askResolve(ctx context.Context, req Request, want Want) (Answer, error) {
	return c.ask(ctx, req, want, c.source.Resolve)
}

func (c *Cache) askOpen(ctx context.Context, req Request, want Want) (Answer, error) {
	return c.ask(ctx, req, want, c.source.Open)
}

// ask asks the source, unless it has recently answered this caller "not found". Blobs are excluded: a manifest refers to them, so
// a missing blob is a fault of the registry that may be repaired at any time.
func (c *Cache) ask(ctx context.Context, req Request, want Want,
	ask func(context.Context, Ref, Want) (Answer, error)) (Answer, error) {
	if c.missing.isActive(req) && !req.Asking {
		return Answer{}, fmt.Errorf("%s: the upstream answered 404 less than %v ago: %w", req.Ref, c.o.Absence, ErrNotFound)
	}
	began := time.Now()
	answer, err := ask(req.Context(ctx), req.Ref, want)
	if c.byCaller(req.Ref.Registry) {
		c.callers.record(req, began, err)
		c.saveAnswer(req, err)
	}
	switch {
	case errors.Is(err, ErrNotFound) && req.Ref.Kind != KindBlob && !c.inBucket(req.Ref.Registry):
		c.missing.begin(req, c.o.Absence)
	case err == nil:
		c.missing.end(req)
	}
	return answer, err
}

// forgetMissing has the source asked again for everything in scope.
func (c *Cache) forgetMissing(scope Ref) {
	for _, key := range c.missing.until.Keys() {
		if key.Ref == scope || key.Ref.Repository() == scope {
			c.missing.until.Remove(key)
		}
	}
}

// pauses has the requests that are not repeated for some time.
type pauses struct {
	until *lru.Cache[content.RequestKey, time.Time]
}

func newPauses() pauses { return pauses{newLRU[content.RequestKey, time.Time](maxPauses)} }

// isActive reports whether the pause for req has not ended yet.
func (p pauses) isActive(req Request) bool {
	until, ok := p.until.Peek(req.Key())
	return ok && time.Now().Before(until)
}

func (p pauses) begin(req Request, long time.Duration) { p.until.Add(req.Key(), time.Now().Add(long)) }

func (p pauses) end(req Request) { p.until.Remove(req.Key()) }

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
