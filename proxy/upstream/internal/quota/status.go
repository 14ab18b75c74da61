package quota

import (
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/proxy/internal/fair"
)

// IsLimited reports whether the endpoint is known to limit the pulls of any account.
func (q *Quota) IsLimited() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	now := time.Now()
	for _, a := range q.accounts {
		if a.isKnown(now) {
			return true
		}
	}
	for _, report := range q.reports {
		if report.isKnown(now) {
			return true
		}
	}
	return false
}

// Status is the state of one account's limit.
type Status struct {
	Account          string
	Limit, Remaining int // -1: unknown, or out of date
	Source           string
	Blocked          time.Time // zero: pulls are allowed
	Ends             time.Time // when no pulls are left at the recent pace; zero: not foreseeable
}

// Status returns the configured accounts that are blocked or have current figures.
func (q *Quota) Status() (all []Status) {
	q.mu.Lock()
	defer q.mu.Unlock()
	now := time.Now()
	for _, a := range q.configuredAccounts() {
		sharedBlock, _ := q.applyReports(a, now)
		s := Status{Account: a.Account, Limit: -1, Remaining: -1, Source: a.Source}
		if until := system.Later(a.Blocked, sharedBlock); now.Before(until) {
			s.Blocked = until
		}
		if a.isCurrent(now) && !a.hasResumed(now) {
			s.Limit = int(a.Limit)
			s.Remaining = int(a.available())
			s.Ends = a.forecast.exhaustion(sample{a.Observed, a.Remaining}, a.window())
		}
		if s.Limit >= 0 || !s.Blocked.IsZero() {
			all = append(all, s)
		}
	}
	return all
}

// Spender is a client that has spent pulls of an account in the current window.
type Spender struct {
	Account string
	fair.Spending
	Next fair.Verdict // on its next pull
}

// maxSpenders is how many clients of one account are listed by name.
const maxSpenders = 100

// Spenders returns the spenders of each account, the largest first. Beyond maxSpenders, one row named "others" has the sum of the rest.
func (q *Quota) Spenders() (all []Spender) {
	q.eachCurrent(func(a *account, now time.Time) {
		ledger := q.ledgerOf(a)
		limit := q.divisible(a)
		for i, spending := range ledger.Spenders(limit, now) {
			switch {
			case i < maxSpenders:
				demand := q.policy.Demand(spending.Client, now)
				demand.IsOptional = spending.Class == fair.Background
				all = append(all, Spender{a.Account, spending, ledger.Judge(demand, limit, now)})
			case i == maxSpenders:
				all = append(all, Spender{Account: a.Account, Name: "others", N: spending.N})
			default:
				all[len(all)-1].N += spending.N
			}
		}
	})
	return all
}

// Available returns how many more pulls a client would be granted by all accounts together, the sum of their limits, and the longest window.
func (q *Quota) Available(client fair.Client) (available, limit int, window time.Duration) {
	q.eachCurrent(func(a *account, now time.Time) {
		available += q.ledgerOf(a).Available(q.policy.Demand(client, now), q.divisible(a), now)
		limit += int(a.Limit)
		window = max(window, a.window())
	})
	return available, limit, window
}

// eachCurrent visits the configured accounts that have current figures, with q.mu held.
func (q *Quota) eachCurrent(visit func(a *account, now time.Time)) {
	q.mu.Lock()
	defer q.mu.Unlock()
	now := time.Now()
	for _, a := range q.configuredAccounts() {
		q.applyReports(a, now)
		if a.isCurrent(now) {
			visit(a, now)
		}
	}
}
