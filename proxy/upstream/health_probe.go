package upstream

import (
	"context"
	"net/http"
	"slices"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/upstream/internal/breaker"
)

// A health probe is a HEAD request for a manifest that the registry has served before. It takes the same path as a pull, whereas the base of the
// API often still responds when the storage or the database behind it hangs. No registry counts it as a pull.

// chooseProbeTarget picks the manifest for the probes that an overdue attempt triggers. Callers' credentials are not kept, so an upstream that
// uses those has none.
func (a *attempt) chooseProbeTarget() {
	if a.evidence == nil || a.client.conf.CallerTTL > 0 {
		return
	}
	known := a.evidence.Controls(a.ref)
	if i := slices.IndexFunc(known, func(ref content.Ref) bool { return ref != a.ref }); i >= 0 {
		a.endpoint.probeTarget.Store(&known[i])
	} else {
		a.endpoint.probeTarget.Store(nil)
	}
}

// probe checks whether e responds. It falls back to the base of the API if no manifest is known, or if its response settles nothing.
//
// A failed probe counts as a failed request. While a registry hangs and clients get cached images, no other requests are sent to it.
func (c *registryClient) probe(ctx context.Context, e *endpoint) (result breaker.Result) {
	defer func() {
		if faultOf(result.Err).blame {
			c.count.failures.Add(1)
		}
	}()
	ctx, cancel := context.WithCancelCause(content.WithUrgency(ctx, content.Revalidation))
	defer cancel(context.Canceled)
	ctx = withMonitor(ctx, c.extraMonitor(cancel))
	if ref := e.probeTarget.Load(); ref != nil {
		q := manifestQuery(*ref)
		q.method = http.MethodHead
		_, err := c.headManifest(ctx, e, *ref, q)
		if result := probeResult(err); result.Outcome != breaker.Inconclusive {
			return result
		}
	}
	return probeResult(c.ping(ctx, e))
}

// ping requests the base of the API. It needs no credentials, because a challenge is a response too.
func (c *registryClient) ping(ctx context.Context, e *endpoint) error {
	r, err := c.roundTrip(ctx, e, query{method: http.MethodGet}, e.url("", "", ""), "", nil)
	if err != nil {
		return err
	}
	defer r.drop()
	if r.StatusCode < http.StatusInternalServerError || r.StatusCode == http.StatusNotImplemented {
		return nil
	}
	return c.refusal(r)
}

func probeResult(err error) breaker.Result {
	result := breaker.Result{Outcome: breaker.Inconclusive, Err: err}
	switch fault := faultOf(err); {
	case err == nil, fault.status != 0 && !fault.blame:
		result.Outcome = breaker.Success
	case fault.blame && fault.status == 0:
		result.Outcome = breaker.Unreachable
	}
	return result
}
