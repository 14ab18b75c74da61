package monitor

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/upstreams"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// maxPullRows keeps the screen short. The JSON has more.
const maxPullRows = 10

// denials shows the upstreams whose pulls are being denied.
func (p page) denials(s health.Status) {
	isFirst := true
	for _, u := range s.Upstreams {
		if u.Denial == nil {
			continue
		}
		if isFirst {
			p.head("PULLS ARE BEING DENIED", "REASON")
		}
		isFirst = false
		p.row(bad, u.Name, u.Denial.Reason)
		p.row(plainly, "", "remedy: "+u.Denial.Remedy)
	}
}

// spenders shows whether pulls are being denied, and who has spent the current window of the pull rate limits.
func (p page) spenders(s health.Status) {
	p.denials(s)
	if s.Pulls == nil || len(s.Pulls.Spenders) == 0 {
		return
	}
	all := slices.SortedStableFunc(slices.Values(s.Pulls.Spenders), func(a, b upstream.Spender) int { return b.Pulls - a.Pulls })
	p.head("PULLS SPENT BY", "USER AGENT", "UPSTREAM", "THIS WINDOW", "STATE")
	for _, x := range all[:min(len(all), maxPullRows)] {
		m, state := good, "ok"
		if x.Stopped != "" {
			m, state = fair, "stopped: "+x.Stopped
		}
		if !x.Until.IsZero() {
			state += "; until " + until(x.Until, s.Now)
		}
		p.row(m, x.Client, x.Agent, x.Registry, comma(uint64(max(0, x.Pulls))), state)
	}
	if more := len(all) - maxPullRows; more > 0 {
		p.row(plainly, fmt.Sprintf("and %d more: see --json", more))
	}
	if slices.ContainsFunc(s.Upstreams, func(u upstreams.UpstreamStatus) bool { return u.Denial != nil }) {
		return // the largest spender is probably the one being denied, so a cap is the wrong advice
	}
	if i := slices.IndexFunc(all, func(x upstream.Spender) bool { return isWorthLimiting(x, all) && !hasSpentLittle(x, s) }); i >= 0 {
		p.row(plainly, fmt.Sprintf("To limit a client, add it to upstreams.%s.shares: {who: %q, share: 10%%}; 0%% stops it.",
			all[i].Registry, all[i].Client))
	}
}

// hasSpentLittle reports whether a client is known to be within the share that the advice would give it.
func hasSpentLittle(x upstream.Spender, s health.Status) bool {
	for _, u := range s.Upstreams {
		for _, e := range u.Endpoints {
			for _, a := range e.Accounts {
				if u.Name == x.Registry && a.Account == x.Account && a.Limit != nil {
					return x.Pulls <= *a.Limit/10
				}
			}
		}
	}
	return false
}

// isWorthLimiting reports whether a client can be given a share, and somebody else would gain from that.
func isWorthLimiting(x upstream.Spender, all []upstream.Spender) bool {
	competes := func(other upstream.Spender) bool { return other.Registry == x.Registry && other.Client != x.Client }
	return strings.Contains(x.Client, ":") && x.Share == "" && slices.ContainsFunc(all, competes)
}

// heldBack shows the tags whose stored images clients get in order to save pulls.
func (p page) heldBack(s health.Status) {
	if s.Pulls == nil || len(s.Pulls.HeldBack) == 0 {
		return
	}
	p.head("HELD BACK TO SAVE PULLS", "DURATION", "CLIENTS GET")
	shown := s.Pulls.HeldBack[:min(len(s.Pulls.HeldBack), maxPullRows)]
	for _, x := range shown {
		p.row(fair, x.Image, lasting(s.Now.Sub(x.Since)), "the older image: "+x.Reason)
	}
	if more := s.Pulls.HeldBackCount - len(shown); more > 0 {
		p.row(plainly, fmt.Sprintf("and %d more: see --json", more))
	}
}
