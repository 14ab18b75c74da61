package upstreams

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/proxy/admin"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// Health returns a check for each upstream. One that is down does not make tidepool unhealthy, because stored content is still served.
func (s *service) Health() (checks []admin.Check) {
	for _, u := range s.Live().Registries.Stats() {
		_, left := limitsOf(u)
		checks = append(checks, admin.Check{Name: "upstream " + u.Registry, Err: trouble(s.statusOf(u), u), Mild: true, Note: left})
		if d := s.denialOf(u); d != nil {
			err := errors.New(PullsDenied + d.Reason + RemedyFollows + d.Remedy)
			checks = append(checks, admin.Check{Name: "rate limit of " + u.Registry, Err: err, Mild: true})
		}
	}
	return checks
}

// trouble returns what is wrong with an upstream.
func trouble(u UpstreamStatus, s upstream.Stats) error {
	var all []string
	for _, e := range u.Endpoints {
		switch {
		case e.State == StateDown, e.State == StateSlow, e.State == StateUntested && !e.Up:
			all = append(all, e.URL+" is "+e.Describe())
		case e.State == StateOffline, e.State == StateLogin: // of the whole upstream
			all = append(all, e.Describe())
		}
	}
	reached, _ := limitsOf(s)
	if all = append(slices.Compact(all), reached...); all == nil {
		return nil
	}
	return errors.New(strings.Join(all, "; "))
}

// limitsOf returns which of an upstream's limits are reached, and what is left of them.
func limitsOf(s upstream.Stats) (reached []string, left string) {
	var all []string
	for _, e := range s.Endpoints {
		if !e.Quiet.IsZero() {
			reached = append(reached, fmt.Sprintf("%s allows no requests until %s", e.URL, clock(e.Quiet)))
		}
		for _, a := range e.Accounts {
			if !a.Blocked.IsZero() {
				reached = append(reached, fmt.Sprintf("%s allows no pulls%s until %s", e.URL, whose(a), clock(a.Blocked)))
			}
			if a.Limit >= 0 {
				all = append(all, fmt.Sprintf("%d of %d pulls left%s", a.Remaining, a.Limit, whose(a)))
			}
		}
		if p := e.Pace; p.Requests > 0 {
			all = append(all, fmt.Sprintf("at most %d requests in %v", p.Requests, p.Window))
		}
	}
	return reached, strings.Join(all, ", ")
}

// whose returns the account that pulls are counted for, and the source that the registry named.
func whose(a upstream.AccountStats) string {
	who := strings.Trim(a.Account+", "+a.Source, ", ")
	if who == "" {
		return ""
	}
	return " (" + who + ")"
}

func clock(t time.Time) string { return t.UTC().Format(time.RFC3339) }
