package upstreams

import (
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/merge"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// Denial says that pulls from an upstream are being denied because of a rate limit. Status, health, doctor, the web UI and the alert all
// show this one verdict. It names no client, because anyone may read the health checks.
type Denial struct {
	Everyone bool   `json:"everyone"` // false: only clients that have used up their share or their own limit
	Reason   string `json:"reason"`
	Remedy   string `json:"remedy"`
}

// PullsDenied begins the description of a Denial, and RemedyFollows separates its reason from its remedy.
const (
	PullsDenied   = "pulls are being denied: "
	RemedyFollows = "; remedy: "
)

const (
	deniedFor = 15 * time.Minute // how long a denied request is reported, unless its limit ends sooner
	maxDenied = 256              // clients may name any number of registries
)

type cause uint8

// The causes, the most serious first.
const (
	pullLimit cause = iota
	requestLimit
	clientShare
	clientLimit
	causes
)

func (c cause) denial(registry string) *Denial {
	switch c {
	case pullLimit:
		return &Denial{true, "the pull rate limit is used up, so uncached images fail",
			"use credentials with a higher limit (upstreams." + registry + ".credentials, at the central cache if there is one), or wait"}
	case requestLimit:
		return &Denial{true, "requests exceed the request rate limit", "spread pulls over time, or raise hold so that clients wait longer"}
	case clientShare:
		return &Denial{false, "a client has used up its share of the rate limit",
			"if it needs more, assign it a larger share (upstreams." + registry + ".shares), or use credentials with a higher limit"}
	}
	return &Denial{false, "a client's own account has reached its rate limit", "give that client credentials with a higher limit"}
}

// denials remembers, by registry, until when each cause is reported.
type denials struct {
	mu    sync.Mutex
	until map[string][causes]time.Time
}

func (d *denials) observe(x proxy.Exchange) {
	if x.Limited == nil {
		return
	}
	limit, ok := errors.AsType[*content.LimitedError](x.Err)
	if !ok {
		return
	}
	why := requestLimit
	switch {
	case limit.Personal:
		why = clientShare
	case limit.Of == content.LimitOnPulls && x.OwnLogin:
		why = clientLimit
	case limit.Of == content.LimitOnPulls:
		why = pullLimit
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	until := d.until[x.Ref.Registry]
	until[why] = time.Now().Add(deniedFor)
	if !limit.Until.IsZero() && limit.Until.Before(until[why]) {
		until[why] = limit.Until
	}
	d.until = merge.Keep(d.until, maxDenied, x.Ref.Registry, until)
}

// denialOf returns why pulls from an upstream are being denied, or nil.
func (s *service) denialOf(u upstream.Stats) *Denial {
	if s.hasNoPullsLeft(u) {
		return pullLimit.denial(u.Registry)
	}
	s.denials.mu.Lock()
	defer s.denials.mu.Unlock()
	for why, until := range s.denials.until[u.Registry] {
		if time.Now().Before(until) {
			return cause(why).denial(u.Registry)
		}
	}
	return nil
}

// hasNoPullsLeft reports whether every account is exhausted at every endpoint. One that has not reported a limit may have pulls left.
func (s *service) hasNoPullsLeft(u upstream.Stats) bool {
	accounts := 1
	if conf := s.Live().Config.Upstreams[u.Registry]; conf != nil && conf.Together {
		accounts = max(1, len(conf.Credentials))
	}
	hasPulls := func(a upstream.AccountStats) bool { return a.Remaining != 0 && a.Blocked.IsZero() }
	for _, e := range u.Endpoints {
		if len(e.Accounts) < accounts || slices.ContainsFunc(e.Accounts, hasPulls) {
			return false
		}
	}
	return len(u.Endpoints) > 0 && !u.Offline
}
