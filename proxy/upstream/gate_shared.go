package upstream

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/merge"
	"github.com/tidepool-oci/tidepool/cache/system"
)

// Members of a cluster tell each other about registries' limits, so that one refusal is enough. A message is a hint
// about one endpoint and one account. It holds requests back for a limited time. A limit that counts by address applies
// only to members that may have the same address.

const (
	// longestShared is how long another member's message may hold pulls back: the longest usual window.
	longestShared = 6 * time.Hour
	// longestSharedQuiet is the same for requests of every kind. Those limits do not say whom they count, and a member
	// with another address must not stop for long.
	longestSharedQuiet = 5 * time.Minute
	// tellEvery is the shortest time between two messages about one limit.
	tellEvery = time.Second
	// maxReported is the number of messages kept for one endpoint.
	maxReported = maxAccounts
	// maxWord is the largest message that fits into one of gossip.
	maxWord = 800
)

// sharedLimit is a message about an endpoint's limit: on the pulls of an account or, without one, on requests of every
// kind.
type sharedLimit struct {
	Registry string `json:"registry"`
	URL      string `json:"url"`
	accountLimit
	Quiet time.Time `json:"quiet,omitzero"`
}

// same reports whether w says nothing that o does not. A later time alone is not news.
func (w sharedLimit) same(o sharedLimit) bool {
	w.Said, o.Said = time.Time{}, time.Time{}
	return w == o
}

// TellLimits calls tell with news about registries' limits on this process, at once and then at most once a second,
// until ctx ends. limit identifies the limit: a later message replaces an earlier one.
func (r *Registries) TellLimits(ctx context.Context, tell func(limit string, word []byte)) {
	told := map[string]sharedLimit{}
	for {
		now := map[string]sharedLimit{}
		for _, one := range r.all() {
			for _, e := range one.endpoints {
				e.gate.words(now)
			}
		}
		for _, limit := range slices.Sorted(maps.Keys(now)) {
			b, err := json.Marshal(now[limit])
			if was, ok := told[limit]; ok && was.same(now[limit]) || err != nil || len(b) > maxWord {
				continue
			}
			tell(limit, b)
		}
		told = now
		if system.Sleep(ctx, tellEvery) != nil {
			return
		}
		select {
		case <-r.shared.limits:
		case <-ctx.Done():
			return
		}
	}
}

// words adds the messages about the gate's limits, without those received from others.
func (g *gate) words(all map[string]sharedLimit) {
	head := sharedLimit{Registry: g.client.name, URL: g.at.base.String()}
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, l := range g.pulls.known() {
		w := head
		w.accountLimit = l.accountLimit
		if l.reported {
			w.accountLimit = accountLimit{Blocked: l.Blocked, Refused: l.Refused}
		}
		w.Account, w.Refusals = g.opaque(l.Account), 0
		all[w.Account] = w
	}
	if named := g.rate.named; time.Until(named) > longestTurn { // else requests wait for it
		head.Quiet = named.UTC()
		all[g.opaque("\x00")] = head
	}
}

// signalChange signals that a limit has changed.
func (s *shared) signalChange() {
	select {
	case s.limits <- struct{}{}:
	default:
	}
}

var errWord = errors.New("cannot read another member's limit")

// HearLimit takes a message of another process's TellLimits. One about a registry that is not used here is ignored.
func (r *Registries) HearLimit(word []byte) error {
	var w sharedLimit
	if len(word) > maxWord || json.Unmarshal(word, &w) != nil {
		return errWord
	}
	now := time.Now()
	w.accountLimit, w.Quiet = w.accountLimit.clamped(now, longestShared), notAfter(w.Quiet, now.Add(longestSharedQuiet))
	for _, one := range r.all() {
		for _, e := range one.endpoints {
			if one.name == w.Registry && e.base.String() == w.URL {
				e.gate.hearOthers(w, one.accounts())
			}
		}
	}
	return nil
}

// hearOthers records a message. Only pulls that are reported after a refusal cancel it (see withOthers), and a refusal of requests
// does not teach a rate. accounts are those that are used here: their limits are shown, though nobody may ask with them.
func (g *gate) hearOthers(w sharedLimit, accounts []string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if w.Account == "" {
		if w.Quiet.After(time.Now()) && w.Quiet.After(g.rate.quiet) {
			g.rate.quiet = w.Quiet
			g.refuseLate()
		}
		return
	}
	b, from, said := &g.pulls, reportedAccount{w.Account, w.Source}, w.accountLimit
	if was, ok := b.reported[from]; ok {
		if was.Said.After(said.Said) {
			said, was = was, said
		}
		if was.Blocked.After(said.Blocked) && !was.Refused.Before(said.Refused) {
			said.Blocked, said.Refused = was.Blocked, cmp.Or(was.Refused, was.Said)
		}
	}
	b.reported = merge.Keep(b.reported, maxReported, from, said)
	for _, account := range accounts {
		if g.opaque(account) == w.Account {
			b.of(account)
		}
	}
}

// accounts returns the account of requests without a login, and those of the configured logins.
func (c *registryClient) accounts() []string {
	all := []string{""}
	for _, login := range c.conf.Credentials {
		if login.Username != "" {
			all = append(all, credential{username: login.Username, password: "…"}.account())
		}
	}
	return all
}

// Among divides the configured rates among n processes. Each sends at least one request in a window.
func (r *Registries) Among(n int) {
	for _, one := range r.configured {
		for _, e := range one.endpoints {
			e.gate.share(n)
		}
	}
}

func (g *gate) share(n int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if whole := g.rate.whole.Requests; whole > 0 {
		g.rate.set.Requests = max(1, whole/max(1, n))
		g.serve(g)
	}
}
