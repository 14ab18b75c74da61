package upstream

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/proxy/internal/fair"
	"github.com/tidepool-oci/tidepool/proxy/upstream/internal/quota"
	"github.com/tidepool-oci/tidepool/proxy/upstream/internal/ratelimit"
)

// saved is the file with the known limits, so that a new process does not repeat requests that the last one was
// refused.
type saved struct {
	Schema    int             `json:"schema"`
	Endpoints []savedEndpoint `json:"endpoints"`
}

// savedSchema is the version of the file's format.
const savedSchema = 1

type savedEndpoint struct {
	Registry string         `json:"registry"`
	URL      string         `json:"url"`
	Accounts []quota.Record `json:"accounts,omitempty"`
	ratelimit.Snapshot
	spending
}

// spending is who has used an endpoint's limits, in the file or on its way to another member.
type spending struct {
	Visitors fair.Visitors  `json:"visitors,omitempty"`
	Ledgers  []quota.Ledger `json:"ledgers,omitempty"`
}

// Ledger returns the known limits of upstreams, for Options.Ledger of the next process.
func (r *Registries) Ledger() []byte {
	all := saved{Schema: savedSchema, Endpoints: []savedEndpoint{}}
	for _, name := range slices.Sorted(maps.Keys(r.configured)) {
		all.Endpoints = append(all.Endpoints, r.configured[name].saved()...)
	}
	all.Endpoints = append(all.Endpoints, r.savedOnDemand(time.Now())...)
	b, err := json.Marshal(all)
	if err != nil { // a year beyond 9999, which no clock here says
		return nil
	}
	return b
}

// saved returns the known limits of each endpoint.
func (c *registryClient) saved() (all []savedEndpoint) {
	for _, e := range c.endpoints {
		s := savedEndpoint{c.name, e.base.String(), e.quota.Snapshot(), e.limiter.Snapshot(), e.spendingSince(time.Time{})}
		if len(s.Accounts)+len(s.Sent)+len(s.Visitors) > 0 || !s.RetryAfter.IsZero() { // most do not, and are asked again and again
			all = append(all, s)
		}
	}
	return all
}

// savedOnDemand returns the known limits of registries without a Config, in a fixed order.
func (r *Registries) savedOnDemand(now time.Time) (all []savedEndpoint) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, one := range r.other.Values() {
		all = append(all, one.saved()...)
	}
	for _, s := range r.savedLimits.Values() {
		if s.end().After(now) {
			all = append(all, s)
		}
	}
	slices.SortStableFunc(all, func(a, b savedEndpoint) int { return cmp.Compare(a.Registry, b.Registry) })
	return all
}

// end returns when the last of an endpoint's limits ends.
func (s savedEndpoint) end() time.Time {
	last := s.RetryAfter
	for _, a := range s.Accounts {
		last = system.Later(last, a.Expiry())
	}
	return last
}

// restore reads the limits of the last process. An invalid file is ignored with a warning.
func (r *Registries) restore(b []byte) {
	if len(b) == 0 {
		return
	}
	var all saved
	err := json.Unmarshal(b, &all)
	if err == nil && all.Schema != savedSchema {
		err = fmt.Errorf("it has schema %d, and this version reads %d", all.Schema, savedSchema)
	}
	if err != nil {
		r.shared.Log.Warn("cannot read the saved limits of upstreams; starting without them", zap.Error(err))
		return
	}
	for _, s := range all.Endpoints {
		switch one := r.configured[s.Registry]; {
		case one != nil:
			for _, e := range one.endpoints {
				if e.base.String() == s.URL {
					e.restore(s)
				}
			}
		case r.shared.AnyUpstream:
			r.savedLimits.Add(s.Registry, s)
		}
	}
}

func (e *endpoint) restore(s savedEndpoint) {
	for _, record := range s.Accounts[:min(len(s.Accounts), quota.MaxRecords)] {
		e.quota.Restore(printableRecord(record), longestWait)
	}
	e.limiter.Restore(s.Snapshot, longestWait)
	e.mergeSpending(s.spending)
}

// printableRecord cleans the texts that another process has written.
func printableRecord(r quota.Record) quota.Record {
	r.Account = clean(r.Account)
	r.Source = clean(r.Source)
	return r
}

// spendingSince returns what was spent here since a time, or everything that is known if that is zero.
func (e *endpoint) spendingSince(since time.Time) spending {
	if !e.hasDividedLimit() && !e.isDividedElsewhere.Load() {
		return spending{}
	}
	return spending{e.shares.Visitors(), e.quota.Ledgers(since)}
}

// mergeSpending adds what spendingSince has returned in another process, and returns what was new.
func (e *endpoint) mergeSpending(s spending) (news spending) {
	for _, v := range s.Visitors {
		if e.shares.See(printable(fair.Client{Name: v.Name, Class: min(v.Class, fair.Background)}), system.Earlier(v.At, time.Now())) {
			news.Visitors = append(news.Visitors, v)
		}
	}
	for _, ledger := range s.Ledgers {
		for i := range ledger.Entries {
			ledger.Entries[i].Client = printable(ledger.Entries[i].Client)
		}
		ledger.Entries = e.quota.MergeLedger(ledger)
		news.Ledgers = append(news.Ledgers, ledger)
	}
	return news
}
