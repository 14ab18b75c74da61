package upstreams

import (
	"github.com/tidepool-oci/tidepool/metrics"
	"github.com/tidepool-oci/tidepool/proxy"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// counted returns the upstreams' counters for metrics. Upstreams without configuration are counted together, because
// clients can name any number.
func (s *service) counted() []metrics.Upstream {
	var all []metrics.Upstream
	var fetches int
	var isOtherDenying bool
	for _, u := range s.Live().Registries.Stats() {
		if s.Live().Config.Upstreams[u.Registry] == nil {
			fetches += u.Fetches
			isOtherDenying = isOtherDenying || s.denialOf(u) != nil
			continue
		}
		all = append(all, counted(u.Registry, u, s.denialOf(u) != nil))
	}
	if s.Live().Config.AnyUpstream {
		others := s.Live().Registries.Others()
		others.Fetches = fetches
		all = append(all, counted("other", others, isOtherDenying))
	}
	return all
}

func counted(name string, s upstream.Stats, isDenying bool) metrics.Upstream {
	return metrics.Upstream{
		Name: name, Requests: s.Requests, Pulls: s.Pulls, Failures: s.Failures, Bytes: s.Bytes, Fetches: s.Fetches, Offline: s.Offline,
		LimitedPulls: s.LimitedPulls, LimitedRequests: s.LimitedRequests, Unasked: s.Unasked, Hedges: s.Hedges,
		Endpoints: endpoints(s), RefusedLogins: len(s.Refused), PullsDenied: isDenying,
	}
}

// endpoints returns an upstream's endpoints for metrics.
func endpoints(s upstream.Stats) []metrics.Endpoint {
	var all []metrics.Endpoint
	for _, e := range s.Endpoints {
		one := metrics.Endpoint{URL: e.URL, Up: e.Up, Circuit: e.Circuit, Quiet: e.Quiet}
		if e.Pace.Requests > 0 {
			one.Pace = float64(e.Pace.Requests) / e.Pace.Window.Seconds()
		}
		for _, a := range e.Accounts {
			one.Accounts = append(one.Accounts, metrics.Account{Name: a.Account, Limit: a.Limit, Remaining: a.Remaining, Blocked: a.Blocked})
		}
		all = append(all, one)
	}
	return all
}

// refusals returns what metrics.Answer.Limited may be.
func refusals() (all []metrics.Refused) {
	for _, r := range proxy.Refusals() {
		all = append(all, metrics.Refused{Client: r.Client, Fallback: string(r.Fallback)})
	}
	return all
}
