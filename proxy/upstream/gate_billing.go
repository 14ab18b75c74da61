package upstream

import (
	"net/http"
	"time"

	"github.com/tidepool-oci/tidepool/cache/merge"
	"github.com/tidepool-oci/tidepool/proxy/internal/fair"
)

// Registries differ in what they count as a pull, and change it without notice. This file follows their counters instead of assuming a
// price. The gate's mutex guards everything in it.

// bill attributes the drops of an account's counter to the requests that caused them.
type bill struct {
	last     reading      // as reported to this process
	unbilled int64        // drops that requests in flight may have caused
	isExact  bool         // the last reading can be compared with the one before it
	owing    *fair.Client // got a manifest without a drop, which a lagging counter shows later
}

// comparableFor is how long a reading serves as the baseline for the next one. Later, renewed pulls may hide a drop.
const comparableFor = time.Minute

// read records the counter. isOld says that the response may have been overtaken by a later one.
func (b *bill) read(next reading, isOld bool) {
	drop := b.last.left - next.left
	b.isExact = drop >= 0 && next.at.Sub(b.last.at) < comparableFor
	b.unbilled += max(0, drop)
	if drop >= 0 || !isOld {
		b.last = next
	}
}

// take consumes a drop, if there is one.
func (b *bill) take() bool {
	hasDropped := b.unbilled > 0
	b.unbilled = max(0, b.unbilled-1)
	return hasDropped
}

// charge decides whether the response r has cost its client a pull of l.
func (p *visit) charge(l *pullLimit, r *response) {
	b := &l.bill
	isFetch := r.asked.counted() && r.StatusCode == http.StatusOK
	p.isCounted = isFetch && (b.take() || !b.isExact && r.isPull())
	if b.owing != nil && b.isExact && b.take() {
		p.gate.pullLedger(l.Account).Record(*b.owing, l.Said, l.window())
		p.gate.client.shared.signalSpending()
	}
	b.owing = nil
	if r.isPull() && !p.isCounted {
		b.owing = &p.spender
	}
	b.unbilled = min(b.unbilled, int64(len(l.flying))) // the rest was spent by other hosts
}

// exemptions remembers which repositories a limit does not apply to. Their manifests come without the limit's headers.
type exemptions struct {
	byRepo       map[string]bool
	hasBareHeads bool // the registry omits the headers from all HEAD responses, so those prove nothing
}

// note records whether a response for a manifest was subject to the limit.
func (x *exemptions) note(q query, isMetered bool) {
	if isMetered && q.counted() && x.byRepo[q.repo] {
		*x = exemptions{hasBareHeads: true}
	}
	if isMetered && !q.counted() {
		x.hasBareHeads = false
	}
	if q.counted() || !x.hasBareHeads {
		x.byRepo = merge.Keep(x.byRepo, maxNames, q.repo, !isMetered)
	}
}

// isOpen reports whether a HEAD request would tell something new about a repository.
func (x *exemptions) isOpen(repo string) bool {
	_, isKnown := x.byRepo[repo]
	return !isKnown && !x.hasBareHeads
}
