package fetch

import (
	"context"
	"errors"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/store"
	"github.com/tidepool-oci/tidepool/cache/waiting"
)

// mergeKey identifies requests that are merged into one. A request that must not wait for another member is not merged with one that may.
type mergeKey struct {
	content.RequestKey
	isDirect bool
	only     content.Requester // merged only with this requester's; zero: with anybody's
}

func mergeKeyOf(req Request) mergeKey { return mergeKey{RequestKey: req.Key(), isDirect: req.Direct()} }

// Mergeable returns req as it is sent on behalf of all requests that join it. Other members may join a request for something that this
// one owns, so it must not wait for them.
func (f *Fetcher) Mergeable(req Request) Request {
	if req.Direct() || f.policy.ServesMembers(req.Ref) {
		return req.WithDirect()
	}
	return req
}

// Merger lets concurrent requests for one tag or manifest share a result.
type Merger struct {
	group waiting.Group[mergeKey, store.Result]
}

// LongestRequest is only a backstop. The source decides how long a slow registry is waited for, and its request continues when the client
// leaves, so that the client's retry finds the result.
const LongestRequest = time.Hour

// NewMerger returns a Merger.
func NewMerger() *Merger {
	m := new(Merger)
	m.group.CallTimeout = LongestRequest
	return m
}

// Do calls fn for req, or joins a request that already has. If the shared result may apply only to the other requester, it tries again.
// The timeout is that of waiting.Group.
func (m *Merger) Do(ctx context.Context, req Request, timeout time.Duration,
	fn func(context.Context, Request) (store.Result, error)) (store.Result, error) {
	key := mergeKeyOf(req)
	call := func(ctx context.Context) (store.Result, error) { return fn(ctx, req) }
	r, joined, err := m.group.Do(ctx, key, timeout, call)
	own := content.RequesterOf(ctx)
	isForAnother := func() bool {
		isForPollers := r.OnlyForPollers && own.Purpose != content.ToPoll
		return joined && (IsPersonal(err) || r.OnlyForRequester || isForPollers)
	}
	if isForAnother() || joined && isOthersLimit(req, err) {
		r, joined, err = m.group.Do(ctx, key, timeout, call)
	}
	if isForAnother() { // the other client keeps asking
		key.only = own
		r, joined, err = m.group.Do(ctx, key, timeout, call)
	}
	if joined {
		r.From = store.FromFlight
	}
	return r, err
}

// Start calls fn in the background, unless an equal request is running.
func (m *Merger) Start(ctx context.Context, req Request, fn func(context.Context, Request) (store.Result, error)) {
	m.group.Start(ctx, mergeKeyOf(req), func(ctx context.Context) (store.Result, error) { return fn(ctx, req) })
}

// Close cancels the running calls and waits for them.
func (m *Merger) Close() { m.group.Close() }

// IsPersonal reports whether the source has rejected a request only because of its content.Requester.
func IsPersonal(err error) bool {
	limit, ok := errors.AsType[*content.LimitedError](err)
	return ok && limit.Personal || errors.Is(err, content.ErrNotHeld)
}

// isOthersLimit reports whether err is a rate limit that may have applied only to the request that req has joined. That happens if the
// other request had a stale copy, and so was not allowed to spend a pull. A limit on all requests applies to both.
func isOthersLimit(req Request, err error) bool {
	limit, ok := errors.AsType[*content.LimitedError](err)
	return ok && limit.Of != content.LimitOnRequests && !req.Spare
}
