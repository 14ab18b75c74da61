package quota

import (
	"cmp"
	"net/http"
	"time"

	"go.uber.org/zap"
)

// Reading is the state of a limit, as the headers of one response report it.
type Reading struct {
	Limit, Remaining int64
	Window           time.Duration // 0: the registry has not stated it
	Source           string
}

// defaultWindow is Docker Hub's.
const defaultWindow = 6 * time.Hour

// Response is what the quota needs to know about a response of the endpoint.
type Response struct {
	Status     int
	Repo       string
	IsManifest bool     // the request was a GET or HEAD for a manifest
	IsPull     bool     // by the registry's documented rules, the response costs a pull
	Reading    *Reading // nil: it has no such headers
}

// Observe updates the account from a response to the ticket's request.
func (t *Ticket) Observe(r Response) {
	q := t.quota
	q.mu.Lock()
	defer q.mu.Unlock()
	if r.Reading != nil {
		t.update(q.account(t.account), *r.Reading)
	}
	if t.isReservation() {
		q.answered++
	}
	a := q.accounts[t.account]
	if a == nil {
		return
	}
	if t.isReservation() && r.Status < http.StatusBadRequest {
		a.Refusals = 0
	}
	if r.IsManifest && (r.Status == http.StatusOK || r.Reading != nil) {
		a.exemptions.record(r.Repo, t.isReservation(), r.Reading != nil)
	}
	if r.Reading != nil {
		t.charge(a, r)
		q.warnIfLow(a)
	}
}

// update takes over a reading. If that may be older than the previous one, the lower of the two counts is the right one.
func (t *Ticket) update(a *account, reading Reading) {
	now := time.Now()
	delete(a.inFlight, t.sequence)
	mayBeOutdated := t.mayBeOvertaken(a) && a.isCurrent(now)
	a.bill.record(sample{now, reading.Remaining}, mayBeOutdated)
	if mayBeOutdated && reading.Limit == a.Limit && reading.Remaining >= a.Remaining {
		reading.Remaining = a.Remaining
	} else {
		a.sentAtReading = a.lastSent
	}
	a.Limit = reading.Limit
	a.Remaining = reading.Remaining
	a.Window = int64(cmp.Or(reading.Window, defaultWindow) / time.Second)
	a.Source = reading.Source
	a.Observed = now
	a.isRelayed = false
	a.forecast.record(sample{now, a.Remaining})
	if a.Remaining > 0 { // If this response is a refusal nevertheless, Block follows.
		a.Blocked = time.Time{}
	}
}

// mayBeOvertaken reports whether the registry may have counted another pull after it produced the ticket's response.
func (t *Ticket) mayBeOvertaken(a *account) bool {
	if t.isReservation() {
		return t.sequence <= a.sentAtReading
	}
	return len(a.inFlight) > 0 || t.answeredBefore != t.quota.answered
}

func (q *Quota) warnIfLow(a *account) {
	isLow := a.Remaining == 0 || a.Remaining*100 <= a.Limit*int64(q.policy.Reserve)
	if isLow && !a.isLow && !isCaller(a.Account) {
		q.policy.Log.Warn("an upstream's pull rate limit is down to its reserve; tidepool status shows who has spent it",
			zap.String("registry", q.policy.Registry), zap.Int64("remaining", a.Remaining), zap.Int64("limit", a.Limit))
	}
	a.isLow = isLow
}

// ObserveCentral is Observe for a central cache, which reports how many pulls it has left for this site, and whether the response has cost
// one. The limit is only shown here. The central cache enforces it, since it alone knows what it has cached.
func (t *Ticket) ObserveCentral(reading Reading, isCharged bool) {
	q := t.quota
	q.mu.Lock()
	defer q.mu.Unlock()
	a := q.account(t.account)
	a.Record = Record{
		Account: a.Account, Limit: reading.Limit, Remaining: reading.Remaining, Window: int64(reading.Window / time.Second), Observed: time.Now(),
	}
	a.isRelayed = true
	delete(a.inFlight, t.sequence)
	t.isCharged = isCharged
}
