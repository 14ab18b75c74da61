package upstream

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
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
	Accounts []accountLimit `json:"accounts,omitempty"`
	Quiet    time.Time      `json:"quiet,omitzero"`
	Refused  time.Time      `json:"refused,omitzero"` // when the endpoint asked for that pause
	Sent     []savedSent    `json:"sent,omitempty"`
	savedAccounts
}

// savedSent are requests counted by a configured rate, and the time of the last of them.
type savedSent struct {
	At time.Time `json:"at"`
	N  int       `json:"n"`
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
		if s := e.gate.save(); len(s.Accounts)+len(s.Sent)+len(s.Visitors) > 0 || !s.Quiet.IsZero() { // most do not, and are asked again and again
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
	content.SortBy(all, func(a, b savedEndpoint) int { return cmp.Compare(a.Registry, b.Registry) })
	return all
}

// end returns when the last of an endpoint's limits ends.
func (s savedEndpoint) end() time.Time {
	last := s.Quiet
	for _, a := range s.Accounts {
		last = later(last, later(a.Blocked, a.Said.Add(time.Duration(a.Window)*time.Second)))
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
					e.gate.restore(s)
				}
			}
		case r.shared.AnyUpstream:
			r.savedLimits.Add(s.Registry, s)
		}
	}
}

func (g *gate) save() savedEndpoint {
	s := savedEndpoint{Registry: g.client.name, URL: g.at.base.String()}
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, l := range g.pulls.known() {
		s.Accounts = append(s.Accounts, l.accountLimit)
	}
	now := time.Now()
	if g.rate.named.After(now) {
		s.Quiet = g.rate.named.UTC()
		s.Refused = g.rate.last.UTC()
	}
	s.Sent, s.savedAccounts = g.rate.sums(now), g.saveAccounts(time.Time{})
	return s
}

func (g *gate) restore(s savedEndpoint) {
	s = s.clamped(time.Now())
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, a := range s.Accounts {
		g.pulls.of(a.Account).accountLimit = a
	}
	g.mergeAccounts(s.savedAccounts)
	r := &g.rate
	r.quiet, r.named = s.Quiet, s.Quiet
	r.last = s.Refused
	for _, sum := range s.Sent {
		for range min(sum.N, maxPace-len(r.sent)) {
			r.sent = append(r.sent, sum.At)
		}
	}
	slices.SortFunc(r.sent, time.Time.Compare)
}

// known returns the limits, sorted by account, as they are if the endpoint counts all pulls that are not answered yet.
// Those of clients' own logins are left out, and those that only other processes were told.
func (b *pulls) known() (all []pullLimit) {
	for _, account := range slices.Sorted(maps.Keys(b.all)) {
		l := *b.all[account]
		if isClientAccount(account) || l.Blocked.IsZero() && (l.reported || l.Said.IsZero()) {
			continue
		}
		l.Remaining, l.Said, l.Blocked, l.Refused = l.left(), l.Said.UTC(), l.Blocked.UTC(), l.Refused.UTC()
		all = append(all, l)
	}
	return all
}

// clamped limits the values of the file to possible ones, because the file may be damaged and the clock may have been
// set back.
func (s savedEndpoint) clamped(now time.Time) savedEndpoint {
	s.Accounts = slices.Clone(s.Accounts[:min(len(s.Accounts), maxAccounts)])
	for i, a := range s.Accounts {
		s.Accounts[i] = a.clamped(now, longestWait)
	}
	s.Quiet = endOfPause(s.Refused, s.Quiet, now, longestWait)
	s.Refused = notAfter(s.Refused, now)
	s.Sent = slices.Clone(s.Sent[:min(len(s.Sent), maxPace)])
	for i, sum := range s.Sent {
		s.Sent[i] = savedSent{At: notAfter(sum.At, now), N: min(max(0, sum.N), maxPace)}
	}
	return s
}

// clamped is the same for one account.
func (l accountLimit) clamped(now time.Time, longestBlock time.Duration) accountLimit {
	l.Account, l.Source = clean(l.Account), clean(l.Source)
	l.Limit, l.Remaining = min(max(0, l.Limit), 1e9), min(max(0, l.Remaining), 1e9)
	l.Window, l.Refusals = min(max(0, l.Window), int64(longestWindow/time.Second)), max(0, l.Refusals)
	l.Blocked = endOfPause(l.Refused, l.Blocked, now, longestBlock)
	l.Said = notAfter(l.Said, now)
	l.Refused = notAfter(l.Refused, now)
	return l
}

// endOfPause returns when a saved pause ends. If it began in the future, the clock was wrong, and only its length can be trusted.
func endOfPause(began, until, now time.Time, longest time.Duration) time.Time {
	if began.After(now) && !until.IsZero() {
		until = now.Add(until.Sub(began))
	}
	return notAfter(until, now.Add(longest))
}

// notAfter returns t, or latest if that is earlier.
func notAfter(t, latest time.Time) time.Time {
	if t.After(latest) {
		return latest
	}
	return t
}

// sums returns the requests sent recently, in about sixty groups. Each group counts as late as its last request.
func (r *rate) sums(now time.Time) (all []savedSent) {
	r.forget(now)
	grain := max(time.Minute, r.set.Window) / 60
	var began time.Time // of the last sum
	for _, t := range r.sent {
		if len(all) == 0 || t.Sub(began) >= grain {
			began, all = t, append(all, savedSent{})
		}
		last := &all[len(all)-1]
		last.At, last.N = t.UTC(), last.N+1
	}
	return all
}
