package upstream

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// askFunc fetches something from one endpoint, by any number of requests.
type askFunc func(context.Context, *endpoint) (content.Answer, error)

// try asks the endpoints one after another until one answers. A slow one is passed over at first, and waited for if no other has the content.
func (c *registryClient) try(ctx context.Context, ref content.Ref, ask askFunc) (content.Answer, error) {
	var v endpointErrors
	var refusals []refusedBy
	endpoints, skipped := c.endpointsFor(ctx)
	var again []*endpoint // are asked a second time, after all others
	for i := 0; i < len(endpoints)+len(again); i++ {
		isFirstRound := i < len(endpoints)
		if i == len(endpoints) && len(again) > 1 {
			again = slices.Concat(order(again, time.Now()))
		}
		e := slices.Concat(endpoints, again)[i]
		hasAlternative := isFirstRound && (i+1 < len(endpoints) || len(again) > 0)
		a, err := c.attempt(ctx, e, ref, hasAlternative, ask)
		if err == nil || errors.Is(err, content.ErrUnchanged) {
			c.noteAnswer(ref, e)
		}
		switch {
		case err == nil:
			return a, nil
		case ctx.Err() != nil:
			return content.Answer{}, fmt.Errorf("%s: %w", ref, context.Cause(ctx))
		case final(err):
			return content.Answer{AsOf: a.AsOf, Stale: a.Stale}, fmt.Errorf("%s: %w", ref, err)
		case hasAlternative && faultOf(err).slow, isFirstRound && e.hasHiccuped(ctx, ref, err):
			again = append(again, e)
			continue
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

// endpointsFor returns the endpoints to ask, in their order, and those that are down.
func (c *registryClient) endpointsFor(ctx context.Context) (ask, skipped []*endpoint) {
	ask, skipped = order(c.endpoints, time.Now())
	if len(ask) > 1 { // an endpoint may have a damaged copy and be well otherwise
		n := content.DoubtsOf(ctx) % len(ask)
		ask = slices.Concat(ask[n:], ask[:n])
	}
	if i := slices.IndexFunc(skipped, func(e *endpoint) bool { return e.gate.owesAttempt(ctx) }); i >= 0 {
		ask = append(ask, skipped[i])
		skipped = slices.Delete(skipped, i, i+1)
	}
	return ask, skipped
}

// passingStatuses are those after which containerd repeats a request. It does not repeat one after the 502 that tidepool would send.
var passingStatuses = []int{http.StatusRequestTimeout, http.StatusInternalServerError, http.StatusServiceUnavailable, http.StatusGatewayTimeout}

// hasHiccuped reports whether a client's pull would fail for a manifest that an otherwise healthy endpoint has failed to send once. Downloads
// of blobs have retries of their own.
func (e *endpoint) hasHiccuped(ctx context.Context, ref content.Ref, err error) bool {
	request := content.RequestOf(ctx, ref)
	isNeededByClient := request.Evidence != nil && !request.Spare && !isBackground(ctx)
	fault := faultOf(err)
	hasHungUp := fault.step == stepResponse && fault.status == 0 && !(fault.silent || fault.slow)
	isPassing := hasHungUp || slices.Contains(passingStatuses, fault.status) && !fault.marked
	return ref.Kind == content.KindManifest && isNeededByClient && isPassing && e.gate.failsInARow() <= 1
}

// attempt asks e if its gate lets it pass, and leaves with the result. If that is the body of a blob, its end is the result. With an
// alternative, it gives up as soon as it is overdue.
func (c *registryClient) attempt(ctx context.Context, e *endpoint, ref content.Ref, hasAlternative bool, ask askFunc) (content.Answer, error) {
	p, err := e.gate.enter(ctx, entry{kind: wholeFetch, object: ref})
	if err != nil {
		return content.Answer{}, err
	}
	e.gate.noteVisit(ctx)
	p.hasAlternative.Store(hasAlternative)
	a, err := ask(p.ctx, e)
	p.hasAlternative.Store(false)
	if b, coming := a.Body.(*body); coming {
		e.gate.markAnswering()
		b.visit = p
		return a, nil
	}
	switch {
	case err != nil && ctx.Err() != nil: // a caller who leaves speaks against nobody
		p.leave(context.Canceled)
		return a, err
	case err != nil && p.ctx.Err() != nil:
		err = context.Cause(p.ctx)
	}
	p.leave(err)
	return a, err
}
