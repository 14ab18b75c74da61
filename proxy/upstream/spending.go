package upstream

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/internal/fair"
)

// This file shows who has spent the pull limits, and carries that to other members and to the next process.

// Spender is a client, with one of its programs, that has spent pulls of a limit in the current window.
type Spender struct {
	Registry string    `json:"registry"`
	Account  string    `json:"account,omitempty"` // whose limit it is; empty: that of requests without credentials
	Client   string    `json:"client"`            // as a rule would name it, or "tidepool" for its own work
	Agent    string    `json:"user_agent,omitempty"`
	Share    string    `json:"share,omitempty"` // the configured share that it spends from
	Pulls    int       `json:"pulls"`
	Stopped  string    `json:"stopped,omitempty"` // why its next pull would be refused
	Until    time.Time `json:"stopped_until,omitzero"`
}

// maxSpenders is how many spenders of one limit are listed by name. The last row has the sum of the rest.
const maxSpenders = 100

// Spenders returns who has spent the current window of each pull limit, the largest spenders of a limit first.
func (r *Registries) Spenders() (all []Spender) {
	r.eachGate(func(g *gate) { all = append(all, g.spenders(time.Now())...) })
	return all
}

// eachGate calls do for all gates in a fixed order, with the gate's mutex held.
func (r *Registries) eachGate(do func(*gate)) {
	byName := map[string]*registryClient{}
	for _, one := range r.all() {
		byName[one.name] = one
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		for _, e := range byName[name].endpoints {
			e.gate.mu.Lock()
			do(&e.gate)
			e.gate.mu.Unlock()
		}
	}
}

func (g *gate) spenders(now time.Time) (all []Spender) {
	for _, account := range slices.Sorted(maps.Keys(g.pulls.all)) {
		l := g.pulls.all[account]
		g.withOthers(account, l, now) // for a newer reading
		if !l.counts(now) {
			continue
		}
		ledger, limit := g.pullLedger(account), g.divisible(l)
		for i, s := range ledger.Spenders(limit, now) {
			row := Spender{Registry: g.client.name, Account: account, Client: "others", Pulls: s.N}
			if i > maxSpenders {
				all[len(all)-1].Pulls += s.N
				continue
			}
			if i < maxSpenders {
				d := fair.Demand{Client: s.Client, IsAlone: g.accounts.visitors.IsAlone(s.Client, now), IsOptional: s.Class == fair.Background}
				var v fair.Verdict
				if !g.learned.tidepool { // a central cache applies its own rules
					v = ledger.Judge(d, limit, now)
				}
				row.Client, row.Agent, row.Share, row.Stopped, row.Until = s.Name, s.Agent, s.Share, ruleTexts[v.Rule], v.Until.UTC()
			}
			all = append(all, row)
		}
	}
	return all
}

// LimitsPulls reports whether a registry is known to have a pull rate limit.
func (r *Registries) LimitsPulls(registry string) (limits bool) {
	one := r.configured[registry]
	if one == nil {
		r.mu.Lock()
		one, _ = r.other.Peek(registry)
		r.mu.Unlock()
	}
	return one != nil && slices.ContainsFunc(one.endpoints, func(e *endpoint) bool { return e.gate.limitsPulls() })
}

func (g *gate) limitsPulls() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return !g.learned.tidepool && g.pulls.isLimited(time.Now()) // a central cache saves the pulls itself
}

// PullsLeft returns how many more pulls of a configured registry a client would be granted for uncached images, and the limit and window
// that they are part of. The limit is 0 if none is known.
func (r wiring) PullsLeft(registry string, client content.Requester) (left, limit int, window time.Duration) {
	one := r.configured[registry]
	if one == nil || one.conf.Guests > 0 {
		return 0, 0, 0
	}
	spender := printable(fair.Client{Name: client.Who, Share: client.Share})
	now := time.Now()
	for _, e := range one.endpoints {
		g := &e.gate
		g.mu.Lock()
		for account, l := range g.pulls.all {
			g.withOthers(account, l, now)
			if l.counts(now) {
				d := fair.Demand{Client: spender, IsAlone: g.accounts.visitors.IsAlone(spender, now)}
				left += g.pullLedger(account).Available(d, g.divisible(l), now)
				limit += int(l.Limit)
				window = max(window, l.window())
			}
		}
		g.mu.Unlock()
	}
	return left, limit, window
}

// savedAccounts is the accounts of a gate, in a file or on their way to another member.
type savedAccounts struct {
	Visitors fair.Visitors `json:"visitors,omitempty"`
	Ledgers  []savedLedger `json:"ledgers,omitempty"`
}

type savedLedger struct {
	Account string       `json:"account"`          // as in gate.opaque
	Source  string       `json:"source,omitempty"` // whom the registry counts; members with other addresses have limits of their own
	Entries []fair.Entry `json:"entries"`
}

// saveAccounts returns what was spent here since a time, or everything that is known if that is zero. mu must be held.
func (g *gate) saveAccounts(since time.Time) (s savedAccounts) {
	if !g.isScarce() {
		return s
	}
	s.Visitors = slices.Clone(g.accounts.visitors)
	for _, key := range slices.Sorted(maps.Keys(g.accounts.pulls)) {
		if entries := g.accounts.pulls[key].News(since); len(entries) > 0 {
			s.Ledgers = append(s.Ledgers, savedLedger{key, g.sourceOf(key), entries})
		}
	}
	return s
}

// sourceOf returns whom the registry counts for a key of accounts.pulls, if it has told this process. mu must be held.
func (g *gate) sourceOf(key string) string {
	for account, l := range g.pulls.all {
		if !l.reported && !isClientAccount(account) && g.opaque(account) == key {
			return l.Source
		}
	}
	return ""
}

// mergeAccounts adds what saveAccounts has returned elsewhere. mu must be held.
func (g *gate) mergeAccounts(s savedAccounts) {
	now := time.Now()
	for _, v := range s.Visitors {
		g.accounts.visitors.See(printable(fair.Client{Name: v.Name, Class: min(v.Class, fair.Background)}), notAfter(v.At, now))
	}
	for _, l := range s.Ledgers {
		if own := g.sourceOf(l.Account); own != "" && l.Source != "" && own != l.Source {
			continue
		}
		for i := range l.Entries {
			l.Entries[i].Client = printable(l.Entries[i].Client)
		}
		g.ledgerOf(l.Account).Merge(l.Entries, now)
		for _, limit := range g.pulls.all {
			limit.bill.owing = nil // the next drop is that member's
		}
	}
}

// spendingNews is what members tell each other about one endpoint.
type spendingNews struct {
	Registry string `json:"registry"`
	URL      string `json:"url"`
	savedAccounts
}

// Spending returns who has spent pulls here since a time, for HearSpending of other members; nil if there is nothing to tell. For the zero
// time it includes what this process has heard. The channel is closed when there is more.
func (r *Registries) Spending(since time.Time) (news []byte, changed <-chan struct{}) {
	changed = *r.shared.spent.Load()
	var all []spendingNews
	r.eachGate(func(g *gate) {
		if s := g.saveAccounts(since); len(s.Visitors)+len(s.Ledgers) > 0 {
			all = append(all, spendingNews{g.client.name, g.at.base.String(), s})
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
	r.eachGate(func(g *gate) {
		for _, n := range all {
			if n.Registry == g.client.name && n.URL == g.at.base.String() {
				g.mergeAccounts(n.savedAccounts)
			}
		}
	})
	return nil
}

// signalSpending closes the channel that Spending has returned.
func (s *shared) signalSpending() {
	next := make(chan struct{})
	if last := s.spent.Swap(&next); last != nil {
		close(*last)
	}
}
