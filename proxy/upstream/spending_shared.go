package upstream

import (
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/proxy/internal/fair"
	"github.com/tidepool-oci/tidepool/proxy/upstream/internal/quota"
)

// spendingNews is what members tell each other about one endpoint.
type spendingNews struct {
	Registry string `json:"registry"`
	URL      string `json:"url"`
	spending
}

// Spending returns the pulls that this process has made or heard of since a time, for HearSpending of other members; nil if there is nothing
// to tell. For the zero time it returns all that are known. The channel is closed when there is more.
func (r *Registries) Spending(since time.Time) (news []byte, changed <-chan struct{}) {
	changed = *r.shared.spent.Load()
	all := r.relay.since(since)
	r.eachEndpoint(func(c *registryClient, e *endpoint) {
		if s := e.spendingSince(since); len(s.Visitors)+len(s.Ledgers) > 0 {
			all = append(all, spendingNews{c.name, e.base.String(), s})
		}
	})
	if len(all) > 0 {
		news, _ = json.Marshal(all) // it has only texts, numbers and past times
	}
	return news, changed
}

// HearSpending takes the result of another member's Spending.
func (r *Registries) HearSpending(news []byte) error {
	var all []spendingNews
	if err := json.Unmarshal(news, &all); err != nil {
		return fmt.Errorf("cannot read what another member has spent: %w", err)
	}
	hasNews := false
	r.eachEndpoint(func(c *registryClient, e *endpoint) {
		for i, n := range all {
			if n.Registry == c.name && n.URL == e.base.String() {
				e.isDividedElsewhere.Store(true)
				all[i].spending = e.mergeSpending(n.spending)
				hasNews = hasNews || len(all[i].Visitors) > 0
			}
		}
	})
	if r.relay.add(all) || hasNews {
		r.shared.signalSpending()
	}
	return nil
}

// signalSpending closes the channel that Spending has returned.
func (s *shared) signalSpending() {
	next := make(chan struct{})
	if last := s.spent.Swap(&next); last != nil {
		close(*last)
	}
}

// relayFor is far longer than a report takes to reach all members, so that it cannot come back as news.
const relayFor = time.Minute

// spendingRelay has the pulls that other members have reported lately, to be passed on. The endpoints' ledgers cannot serve for that: they
// omit pulls from other addresses, which the next member may share.
type spendingRelay struct {
	mu      sync.Mutex
	reports []relayedReport // the oldest first
	units   map[uint64]int  // of their entries, by ID
}

type relayedReport struct {
	heard time.Time
	spendingNews
}

// add keeps the entries that it does not have, and reports whether there were any.
func (r *spendingRelay) add(all []spendingNews) (hasNews bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for len(r.reports) > 0 && time.Since(r.reports[0].heard) > relayFor {
		for _, e := range r.reports[0].Ledgers[0].Entries {
			delete(r.units, e.ID)
		}
		r.reports = r.reports[1:]
	}
	if r.units == nil {
		r.units = map[uint64]int{}
	}
	for _, n := range all {
		for _, ledger := range n.Ledgers {
			ledger.Entries = slices.DeleteFunc(ledger.Entries, func(e fair.Entry) bool { return e.N <= r.units[e.ID] })
			if len(ledger.Entries) == 0 {
				continue
			}
			for _, e := range ledger.Entries {
				r.units[e.ID] = e.N
			}
			n.spending = spending{Ledgers: []quota.Ledger{ledger}}
			r.reports, hasNews = append(r.reports, relayedReport{time.Now(), n}), true
		}
	}
	return hasNews
}

func (r *spendingRelay) since(t time.Time) (all []spendingNews) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, report := range r.reports {
		if !report.heard.Before(t) && time.Since(report.heard) <= relayFor {
			all = append(all, report.spendingNews)
		}
	}
	return all
}
