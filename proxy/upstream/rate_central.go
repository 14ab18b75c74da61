package upstream

import (
	"context"
	"errors"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/internal/fair"
	"github.com/tidepool-oci/tidepool/proxy/upstream/internal/ratelimit"
)

// A configured request rate is for the whole cluster. Usually each member gets an equal part, which needs no messages. But 100 requests a
// minute cannot be divided among 1,000 members, and among 50 they would leave none enough for one pull. One member then counts the requests of
// all, and the others ask it for a permit before each.

// leastPart is about what the owner of a repository sends for a few pulls.
const leastPart = 10

// isDivisible reports whether each member can have its own part of a rate. Up to leastPart members are few enough to divide any rate that
// has a request for each.
func isDivisible(requests, members int) bool {
	return requests >= members*leastPart || members <= min(requests, leastPart)
}

// Permit asks for one request to an endpoint.
type Permit struct {
	Registry   string          `json:"registry"`
	URL        string          `json:"url"`
	Client     fair.Client     `json:"client"`
	Urgency    content.Urgency `json:"urgency"`
	IsShared   bool            `json:"shared,omitempty"`
	IsOptional bool            `json:"optional,omitempty"`
	Waited     time.Duration   `json:"waited"` // durations rather than times, because clocks differ
	Within     time.Duration   `json:"within"`
}

// AskPermit has the member that counts an endpoint's requests call Grant. If that is this member, it returns nothing.
type AskPermit func(context.Context, Permit) (refusal *content.LimitedError, err error)

// centralRate is how an endpoint keeps to a rate that another member may be counting.
type centralRate struct {
	ask      AskPermit
	fallback *ratelimit.Limiter // while nobody responds
}

// Among makes a number of members keep to the configured rates together.
func (r *Registries) Among(members int, ask AskPermit) {
	for _, one := range r.configured {
		for _, e := range one.endpoints {
			rate := e.limiter.Total()
			if rate.Requests == 0 || isDivisible(rate.Requests, members) {
				e.limiter.Divide(members)
				e.central.Store(nil)
				continue
			}
			e.central.CompareAndSwap(nil, &centralRate{ask, ratelimit.New(rate, e.shares)})
			e.central.Load().fallback.Divide(members)
			e.limiter.Divide(1)
		}
	}
}

// awaitPermit waits for another member's permit, after the endpoint's own limiter has admitted a request.
func (c *centralRate) awaitPermit(ctx context.Context, e *endpoint, req ratelimit.Request) (sent time.Time, err error) {
	refusal, err := c.ask(ctx, Permit{
		Registry: e.shares.Registry, URL: e.base.String(), Client: req.Client, Urgency: content.UrgencyOf(ctx),
		IsShared: req.IsShared, IsOptional: req.IsOptional, Waited: time.Since(req.Since), Within: time.Until(req.Deadline),
	})
	switch {
	case ctx.Err() != nil:
		return sent, context.Cause(ctx)
	case err != nil:
		return c.fallback.Wait(ctx, req)
	case refusal != nil:
		return sent, refusal
	}
	return time.Now(), nil
}

// Grant waits until another member may send a request. A rate that is not configured here limits nothing.
func (r *Registries) Grant(ctx context.Context, p Permit) (refusal *content.LimitedError, err error) {
	r.eachEndpoint(func(c *registryClient, e *endpoint) {
		if c.name == p.Registry && e.base.String() == p.URL {
			now := time.Now()
			_, err = e.limiter.Wait(content.WithUrgency(ctx, p.Urgency), ratelimit.Request{
				Client: printable(p.Client), IsShared: p.IsShared, IsOptional: p.IsOptional, Since: now.Add(-p.Waited), Deadline: now.Add(p.Within),
			})
		}
	})
	if refusal, isRefused := errors.AsType[*content.LimitedError](err); isRefused {
		return refusal, nil
	}
	return nil, err
}
