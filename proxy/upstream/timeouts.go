package upstream

import (
	"cmp"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// A slow registry is not a dead one: Nexus, for example, sends a layer's header only after it has fetched the whole layer. So a request that
// has been silent for overdueAfter does not fail. It stays open up to the upstream's timeout, while race.go starts another one beside it and
// the circuit breaker's probes find out whether the endpoint is down.

const (
	overdueAfter = 10 * time.Second

	// trialTimeout replaces overdueAfter while an endpoint is unresponsive. A request that takes longer fails.
	trialTimeout = 2 * time.Second

	defaultTimeout = 5 * time.Minute
	longestTimeout = 30 * time.Minute
	longestCall    = 2 * longestTimeout // a backstop for shared token requests, which have their own limits

	// lookupTimeout lets the resolver get past a dead nameserver, which takes 5 seconds for each name of the search list. It is the time
	// that containerd allows.
	lookupTimeout = 30 * time.Second
)

// deadlines are the time limits of one upstream, from Options.Timeouts and Config.Timeout.
type deadlines struct {
	lookup             time.Duration // also for a proxy to open a tunnel, which includes its own lookup
	connect, handshake time.Duration

	header   time.Duration // for a response's header
	document time.Duration // for all of a manifest, a token or a page of a list

	// These limit silence.
	stall      time.Duration // of an upload, or of a body that no other request can replace
	racedStall time.Duration // of any other body
	probe      time.Duration // of a health probe or a hedge

	hasExplicitHeader, hasExplicitStall bool // the limit is not Config.Timeout
}

// newDeadlines keeps explicit timeouts as hard limits.
func newDeadlines(explicit Timeouts, limit time.Duration) deadlines {
	or := func(value, otherwise time.Duration) time.Duration { return cmp.Or(max(0, value), otherwise) }
	limit = or(limit, defaultTimeout)
	return deadlines{
		lookup:     or(explicit.Connect, lookupTimeout),
		connect:    or(explicit.Connect, 5*time.Second),
		handshake:  or(explicit.TLS, 10*time.Second),
		header:     or(explicit.Headers, limit),
		document:   or(explicit.Document, limit+time.Minute),
		stall:      or(explicit.Stall, min(15*time.Second, limit)),
		racedStall: or(explicit.Stall, limit),
		probe:      max(30*time.Second, limit/10, explicit.Headers),

		hasExplicitHeader: explicit.Headers > 0,
		hasExplicitStall:  explicit.Stall > 0,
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
