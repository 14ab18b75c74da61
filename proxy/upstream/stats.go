package upstream

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

// Stats are one upstream's counters since the start, and the state of its endpoints and logins.
type Stats struct {
	Registry         string
	Requests         uint64 // sent, to endpoints, token servers and where they redirect to
	Pulls            uint64 // manifests received, without indexes: what Docker Hub counts
	Failures         uint64 // that an endpoint is to blame for
	LimitedPulls     uint64 // pulls refused because of a limit on them
	LimitedRequests  uint64 // requests refused because of a limit on requests of every kind
	Unasked          uint64 // requests not made because of a limit that was known
	Hedges           uint64 // repeats of requests that were overdue
	Bytes            uint64 // of bodies received
	Fetches          int    // blob downloads under way
	Offline          bool   // nobody is asked, by the operator's word
	Untested         bool   // all requests were sent before its settings changed
	Endpoints        []EndpointStats
	Refused          []string // the usernames, in quotes, of logins that the registry refuses at present
	CredentialsError string   // why a password file, a credential helper or a cloud's API has lately supplied no credentials
}

// EndpointStats is the state of one endpoint.
type EndpointStats struct {
	URL      string
	Up       bool      // its last request was answered, or is some minutes ago
	Slow     bool      // it is up, but has kept a request waiting for long, as Error says
	Circuit  string    // closed, open (nobody is let through to it) or half-open (one is)
	Until    time.Time // of an open one: when it will be half-open
	Error    string    // the last failure of an endpoint that is not up
	Since    time.Time // of the first of its failures in a row
	Pace     Pace      // that is kept to at present, configured or learned; zero: none
	Quiet    time.Time // until then it is sent nothing; zero: it is
	Accounts []AccountStats
}

// AccountStats is an account's pull limit at an endpoint.
type AccountStats struct {
	Account          string    // username; "": requests without a login
	Limit, Remaining int       // pulls in a window, and how many are left; -1: not known, or reported too long ago
	Source           string    // the address or account that the registry counts, in its own words
	Blocked          time.Time // until then the registry allows no pulls; zero: it allows them
	Ends             time.Time // when none are left if clients go on as in the last hour; zero: not foreseen
}

func (c *registryClient) stats() Stats {
	s := Stats{
		Registry: c.name,
		Fetches:  len(c.slots),
		Offline:  c.offlineError() != nil,
		Refused:  c.logins.rejected(c.isReplaced),

		CredentialsError: c.unusable.String(),
	}
	c.count.addTo(&s)
	s.Untested = s.Requests > 0 && s.Requests == c.untestedAt
	for _, e := range c.endpoints {
		one := e.stats()
		one.URL = c.displayURL(e)
		s.Endpoints = append(s.Endpoints, one)
	}
	return s
}

// displayURL identifies an endpoint in the status and in metrics. It includes the repository prefix only if that is what tells the endpoint
// from another, as with two projects of one Harbor.
func (c *registryClient) displayURL(e *endpoint) string {
	isSibling := func(other *endpoint) bool { return other.prefix != e.prefix && *other.base == *e.base }
	if e.prefix == "" || !slices.ContainsFunc(c.endpoints, isSibling) {
		return e.base.String()
	}
	return e.base.String() + "/v2/" + strings.TrimSuffix(e.prefix, "/")
}

func (e *endpoint) stats() EndpointStats {
	s := e.health()
	rate, pausedUntil := e.limiter.Status()
	s.Pace = Pace(rate)
	s.Quiet = pausedUntil
	for _, account := range e.quota.Status() {
		s.Accounts = append(s.Accounts, AccountStats(account))
	}
	return s
}

// counters are an upstream's counters since the start.
type counters struct {
	requests, pulls, failures, limitedPulls, limitedRequests, unasked, hedges, bytes atomic.Uint64
}

func (c *counters) addTo(s *Stats) {
	s.Requests += c.requests.Load()
	s.Pulls += c.pulls.Load()
	s.Failures += c.failures.Load()
	s.LimitedPulls += c.limitedPulls.Load()
	s.LimitedRequests += c.limitedRequests.Load()
	s.Unasked += c.unasked.Load()
	s.Hedges += c.hedges.Load()
	s.Bytes += c.bytes.Load()
}

// Counters has the counters of all upstreams. Registries with the same Counters go on counting where the others were, so that a changed
// configuration does not make them begin again.
type Counters struct {
	mu         sync.Mutex // guards what follows
	configured map[string]*counters
	other      simplelru.LRUCache[string, *counters] // of registries without a Config that were asked recently
	forgotten  Stats                                 // the sum of those that were not
}

// NewCounters returns Counters that are all 0.
func NewCounters() *Counters {
	c := &Counters{configured: map[string]*counters{}}
	c.other, _ = simplelru.NewLRU(maxOther, func(_ string, one *counters) { one.addTo(&c.forgotten) }) // fails only for a size below 1
	return c
}

// of returns the counters of an upstream.
func (c *Counters) of(name string, configured bool) *counters {
	c.mu.Lock()
	defer c.mu.Unlock()
	if configured {
		if c.configured[name] == nil {
			c.configured[name] = new(counters)
		}
		return c.configured[name]
	}
	one, ok := c.other.Get(name)
	if !ok {
		one = new(counters)
		c.other.Add(name, one)
	}
	return one
}

// Others returns the sum of the counters of all registries without a Config since the start.
func (r *Registries) Others() Stats {
	c := r.shared.Counters
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.forgotten
	for _, one := range c.other.Values() {
		one.addTo(&s)
	}
	return s
}
