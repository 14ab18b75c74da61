package quota

import (
	"net/http"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/merge"
	"github.com/tidepool-oci/tidepool/proxy/internal/fair"
)

// Registries differ in what they count as a pull, and change that without notice. So clients are charged for what the registry's counter
// shows, rather than at an assumed price.

// sample is how many pulls were left at a time.
type sample struct {
	at        time.Time
	remaining int64
}

// bill attributes the drops of an account's counter to the requests that have caused them.
type bill struct {
	last         sample
	unattributed int64        // drops that requests in flight may have caused
	isExact      bool         // the last sample can be compared with the one before it
	debtor       *fair.Client // has got a manifest without a drop, which a lagging counter may show later
}

// comparableFor is how long a sample serves as the baseline for the next one. After that, replenished pulls could hide a drop.
const comparableFor = time.Minute

func (b *bill) record(next sample, mayBeOutdated bool) {
	drop := b.last.remaining - next.remaining
	b.isExact = drop >= 0 && next.at.Sub(b.last.at) < comparableFor
	b.unattributed += max(0, drop)
	if drop >= 0 || !mayBeOutdated {
		b.last = next
	}
}

// takeDrop consumes one unattributed drop, if there is any.
func (b *bill) takeDrop() bool {
	hasDropped := b.unattributed > 0
	b.unattributed = max(0, b.unattributed-1)
	return hasDropped
}

// charge decides whether a response has cost the ticket's client a pull.
func (t *Ticket) charge(a *account, r Response) {
	b := &a.bill
	isFetched := t.isReservation() && r.Status == http.StatusOK
	isPresumed := r.IsPull && !b.isExact
	t.isCharged = isFetched && (b.takeDrop() || isPresumed)
	if b.debtor != nil && b.isExact && b.takeDrop() {
		t.quota.ledgerOf(a).Record(*b.debtor, a.Observed, a.window())
		t.quota.onSpending()
	}
	b.debtor = nil
	if r.IsPull && !t.isCharged {
		b.debtor = &t.client
	}
	b.unattributed = min(b.unattributed, int64(len(a.inFlight))) // Other hosts have spent the rest.
}

// exemptions remembers the repositories that a limit does not apply to. Their manifests come without the limit's headers.
type exemptions struct {
	byRepo         map[string]bool
	headsOmitLimit bool // the registry omits the headers from all HEAD responses, so those prove nothing
}

const maxRepositories = 1024

// record notes whether the response to a GET or HEAD for a manifest had the limit's headers.
func (e *exemptions) record(repo string, isGet, isMetered bool) {
	if isMetered && isGet && e.byRepo[repo] {
		*e = exemptions{headsOmitLimit: true}
	}
	if isMetered && !isGet {
		e.headsOmitLimit = false
	}
	if isGet || !e.headsOmitLimit {
		e.byRepo = merge.Keep(e.byRepo, maxRepositories, repo, !isMetered)
	}
}

// isUndecided reports whether a HEAD request would reveal anything new about a repository.
func (e *exemptions) isUndecided(repo string) bool {
	_, isKnown := e.byRepo[repo]
	return !isKnown && !e.headsOmitLimit
}
