package upstream

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/merge"
	"github.com/tidepool-oci/tidepool/internal/inflight"
)

// registryClient is the client for one registry: its endpoints, credentials and transports.
type registryClient struct {
	name string
	conf Config // with the defaults

	endpoints  []*endpoint
	docker     *dockerConfig                        // nil: none
	marks      simplelru.LRUCache[credential, mark] // what the registry said to logins
	realms     []origin                             // configured
	guard      *dialPolicy
	transports transports
	slots      chan struct{} // one for each blob download
	lines      lines         // that bodies come by
	long       longLists

	shared  *shared
	offline atomic.Bool // this upstream alone
	count   *counters
}

// shared is what all registry clients have in common.
type shared struct {
	Options
	uplink  bandwidthLimiter
	tokens  merge.Renewals[tokenKey, Secret]
	logins  merge.Renewals[loginKey, credential]
	offline atomic.Bool     // all upstreams
	closing context.Context // ends with Close, and all connections with it
	close   context.CancelCauseFunc
	limits  chan struct{} // full where there is something new to tell of limits

	spent atomic.Pointer[chan struct{}] // see signalSpending
}

// try asks the endpoints one after another until one answers.
func (c *registryClient) try(ctx context.Context, ref content.Ref, ask func(*endpoint) (content.Answer, error)) (content.Answer, error) {
	var v endpointErrors
	var refusals []refusedBy
	endpoints, skipped := order(c.endpoints, time.Now())
	if len(endpoints) > 1 { // an endpoint may have a damaged copy and be well otherwise
		n := content.DoubtsOf(ctx) % len(endpoints)
		endpoints = slices.Concat(endpoints[n:], endpoints[:n])
	}
	if i := slices.IndexFunc(skipped, func(e *endpoint) bool { return e.gate.owesAttempt(ctx) }); i >= 0 {
		endpoints = append(endpoints, skipped[i])
		skipped = slices.Delete(skipped, i, i+1)
	}
	for _, e := range endpoints {
		a, err := c.attempt(ctx, e, ask)
		switch {
		case err == nil:
			return a, nil
		case ctx.Err() != nil:
			return content.Answer{}, fmt.Errorf("%s: %w", ref, context.Cause(ctx))
		case final(err):
			return content.Answer{AsOf: a.AsOf, Stale: a.Stale}, fmt.Errorf("%s: %w", ref, err)
		}
		err = c.withMeaning(ctx, e, ref, err)
		v.add(err)
		refusals = append(refusals, refusedBy{e, err})
	}
	for _, e := range skipped {
		v.add(e.gate.outage())
	}
	a, err := content.Answer{}, v.err(ref)
	if content.IsAbsent(err) { // then all endpoints have refused
		a, err = c.doubt(ctx, ref, err, refusals, ask)
	}
	if ref.Kind == content.KindReferrers && errors.Is(err, content.ErrNotFound) {
		return listAnswer(content.TypeIndex, content.NewIndex(nil)) // as a registry that has the API says of what nobody refers to
	}
	return a, err
}

// attempt asks e if its gate lets it pass, and leaves with the result. If that is the body of a blob, its end is the result.
func (c *registryClient) attempt(ctx context.Context, e *endpoint, ask func(*endpoint) (content.Answer, error)) (content.Answer, error) {
	p, err := e.gate.enter(ctx, entry{kind: wholeFetch})
	if err != nil {
		return content.Answer{}, err
	}
	e.gate.noteVisit(ctx)
	a, err := ask(e)
	if b, coming := a.Body.(*body); coming {
		e.gate.markAnswering()
		b.visit = p
		return a, nil
	}
	if err != nil && ctx.Err() != nil { // a caller who leaves speaks against nobody
		p.leave(context.Canceled)
	} else {
		p.leave(err)
	}
	return a, err
}

// withDocumentTimeout limits the time for a small document.
func (c *registryClient) withDocumentTimeout(ctx context.Context, e *endpoint) (context.Context, context.CancelFunc) {
	t := c.shared.Timeouts.Document
	return context.WithTimeoutCause(ctx, t, broken("%s did not finish its response within %v", e.origin, t))
}

// resolve returns the digest and size of ref.
func (c *registryClient) resolve(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	switch ref.Kind {
	case content.KindBlob:
		return c.try(ctx, ref, func(e *endpoint) (content.Answer, error) { return c.statBlob(ctx, e, ref) })
	case content.KindManifest:
		return c.try(ctx, ref, func(e *endpoint) (content.Answer, error) { return c.statManifest(ctx, e, ref, want) })
	default:
		return c.list(ctx, ref, want)
	}
}

// open fetches the content of ref.
func (c *registryClient) open(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	switch ref.Kind {
	case content.KindBlob:
		if err := c.acquire(ctx, want.Off == 0); err != nil {
			return content.Answer{}, err
		}
		a, err := c.try(ctx, ref, func(e *endpoint) (content.Answer, error) {
			a, err := (&blobRanges{client: c, e: e, ref: ref, retried: ctx.Value(retriedKey{})}).ask(ctx, want)
			e.gate.noteBlob(ref.Digest, err)
			return a, err
		})
		if err != nil {
			c.release()
		}
		return a, err
	case content.KindManifest:
		return c.try(ctx, ref, func(e *endpoint) (content.Answer, error) { return c.openManifest(ctx, e, ref, want) })
	default:
		return c.list(ctx, ref, want)
	}
}

// acquire waits for a slot for a blob download. Requests that continue a download wait without a limit.
func (c *registryClient) acquire(ctx context.Context, begins bool) error {
	defer c.waited(ctx, forLimit, time.Now())
	defer inflight.AwaitSlot(ctx)()
	var late <-chan time.Time
	if begins && content.UrgencyOf(ctx) == content.Interactive {
		t := time.NewTimer(longestTurn)
		defer t.Stop()
		late = t.C
	}
	select {
	case c.slots <- struct{}{}:
		return nil
	case <-late:
		return fmt.Errorf("%d downloads from %s are running, as many as fetches allows: %w", cap(c.slots), c.name, content.ErrLimited)
	case <-ctx.Done():
		return fmt.Errorf("waiting for one of %d downloads from %s: %w", cap(c.slots), c.name, context.Cause(ctx))
	}
}

func (c *registryClient) release() { <-c.slots }
