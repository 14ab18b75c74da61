package upstream

import (
	"context"
	"errors"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/merge"
)

// An upstream with credentials gets two kinds of anonymous requests: probes, and retries after it has rejected the credentials.

// isProbe reports whether a request only finds out whether content is public. Its result says nothing about the credentials that all
// other requests use, so it changes neither the endpoint's health nor its rate.
func isProbe(ctx context.Context) bool { return content.RequestOf(ctx, content.Ref{}).Anonymous }

// probe is exchange for a probe. It waits for the rate like any request, but a 429 pauses only further probes.
func (g *gate) probe(ctx context.Context, send func() (*response, error)) (*response, error) {
	if until := g.knows().noProbesUntil; time.Now().Before(until) {
		return nil, g.refusal(&content.LimitedError{Registry: g.client.name, Until: until, Personal: true})
	}
	if _, err := g.awaitTurn(ctx); err != nil {
		return nil, err
	}
	r, err := send()
	if err != nil || !r.isLimit() {
		return r, err
	}
	limit := g.client.limitOnRequests(r)
	limit.Personal = true
	g.learn(func(l *learned) { l.noProbesUntil = later(limit.Until, time.Now().Add(firstBlock)) })
	return nil, limit
}

// retriedKey is the context key of an *atomic.Bool that allows anonymous retries, and is set when one succeeds.
type retriedKey struct{}

// withAnonymousRetry runs a cache's fetch so that it gets public content even if the credentials are rejected. Commands and checks have no
// Evidence, and get the rejection instead.
func withAnonymousRetry(ctx context.Context, fetch func(context.Context) (content.Answer, error)) (content.Answer, error) {
	if content.RequestOf(ctx, content.Ref{}).Evidence == nil {
		return fetch(ctx)
	}
	var isRetried atomic.Bool
	a, err := fetch(context.WithValue(ctx, retriedKey{}, &isRetried))
	a.Anonymous = isRetried.Load()
	return a, err
}

// retryAnonymously repeats a request that failed because the configured credentials were rejected. Only a success counts: to an anonymous
// client, a private image looks denied or deleted.
func (c *registryClient) retryAnonymously(ctx context.Context, e *endpoint, q query, rejection error) (*response, error) {
	isRetried, isAllowed := ctx.Value(retriedKey{}).(*atomic.Bool)
	isAllowed = isAllowed && c.conf.Guests == 0 && !isControl(ctx)
	if !isAllowed || !faultOf(rejection).rejected {
		return nil, rejection
	}
	path := q.repo + "/" + q.tail
	if e.gate.isPrivate(path) {
		return nil, rejection
	}
	q.anonymous = true
	r, err := c.sendWithLogins(ctx, e, q)
	if err == nil && r.StatusCode < http.StatusBadRequest {
		isRetried.Store(true)
		e.gate.reportRejected(faultOf(rejection).login)
		return r, nil
	}
	if err == nil {
		err = c.refusal(r)
	}
	if errors.Is(err, content.ErrDenied) {
		e.gate.notePrivate(path)
	}
	if errors.Is(err, content.ErrLimited) {
		both := *faultOf(rejection)
		both.text += "; without credentials, " + err.Error()
		both.mayBeExempt = faultOf(err).mayBeExempt
		return nil, &both
	}
	return nil, rejection
}

// isPrivate reports whether an anonymous retry was denied a moment ago, so that the retries of a download need not repeat it.
func (g *gate) isPrivate(path string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return time.Since(g.private[path]) < verdictFor
}

func (g *gate) notePrivate(path string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.private = merge.Keep(g.private, maxNames, path, time.Now())
}
