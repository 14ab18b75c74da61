package upstream

import (
	"cmp"
	"context"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// A slow registry is not a dead one: Nexus, for example, sends a layer's header only after it has fetched the whole layer. So a fetch that
// has waited for overdueAfter does not fail. It becomes overdue: it moves on if another endpoint is left to ask, and otherwise keeps waiting
// up to the upstream's limit, without holding up other fetches. gate_slow.go decides whether the endpoint is down.

const (
	overdueAfter   = 15 * time.Second
	defaultTimeout = 5 * time.Minute
	longestTimeout = 30 * time.Minute
	longestCall    = 2 * longestTimeout // a backstop for shared token requests, which have their own limits

	// lookupTimeout lets the resolver get past a dead nameserver, which takes 5 seconds for each name of the search list. It is the time
	// that containerd allows.
	lookupTimeout = 30 * time.Second
)

// deadlines are the time limits of one upstream, from Options.Timeouts and Config.Timeout.
type deadlines struct {
	lookup, connect, handshake time.Duration

	header    time.Duration // for a response's header, and for a token
	isPatient bool          // requests become overdue before that
	stall     time.Duration // without a byte of a body, after which it is requested again
	longStall time.Duration // the same, if requesting it again would not help
	document  time.Duration // for all of a manifest, a token or a page of a list
}

// newDeadlines keeps explicit timeouts as hard limits.
func newDeadlines(explicit Timeouts, limit time.Duration) deadlines {
	or := func(value, otherwise time.Duration) time.Duration { return cmp.Or(max(0, value), otherwise) }
	limit = or(limit, defaultTimeout)
	return deadlines{
		lookup:    or(explicit.Connect, lookupTimeout),
		connect:   or(explicit.Connect, 5*time.Second),
		handshake: or(explicit.TLS, 10*time.Second),
		header:    or(explicit.Headers, limit),
		isPatient: explicit.Headers <= 0,
		stall:     or(explicit.Stall, min(overdueAfter, limit)),
		longStall: or(explicit.Stall, limit),
		document:  or(explicit.Document, limit+time.Minute),
	}
}

// tooSlow returns the error for a step that has taken too long. It concerns one object, and does not show that the endpoint is down.
func tooSlow(host string, step requestStep, format string, args ...any) *upstreamError {
	f := brokenAt(host, step, format, args...)
	f.slow = true
	return f
}

// pastLimit is tooSlow for a step that was given the upstream's whole limit, so that nobody tries again.
func (c *registryClient) pastLimit(host string, step requestStep, what string) *upstreamError {
	f := tooSlow(host, step, "%s within %v (timeout under upstreams.%s)", what, c.deadlines.header, c.name)
	f.kind = content.ErrTimedOut
	return f
}

// visitKey is the context key of the *visit of the fetch that a request belongs to.
type visitKey struct{}

func visitOf(ctx context.Context) *visit {
	p, _ := ctx.Value(visitKey{}).(*visit)
	return p
}

// noteOverdue tells the fetch of ctx that one of its requests is overdue. That may cancel ctx.
func noteOverdue(ctx context.Context, why *upstreamError) {
	if p := visitOf(ctx); p != nil {
		p.gate.noteSlow(p, why)
		if !p.moveOn(why) {
			slotOf(ctx).release()
		}
	}
}

// moveOn cancels a fetch that has another endpoint to ask, and reports whether it did. p may be nil.
func (p *visit) moveOn(why *upstreamError) bool {
	if p == nil || !p.hasAlternative.Swap(false) {
		return false
	}
	p.cancel(why)
	return true
}
