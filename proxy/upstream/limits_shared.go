package upstream

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/proxy/upstream/internal/quota"
)

// Members of a cluster tell each other about registries' limits, so that one refusal is enough. A message is a hint
// about one endpoint and one account. It holds requests back for a limited time. A limit that counts by address applies
// only to members that may have the same address.

const (
	// longestSharedQuiet is how long another member's message may hold back requests of every kind. Those limits do not say whom they count,
	// and a member with another address must not stop for long.
	longestSharedQuiet = 5 * time.Minute
	// tellEvery is the shortest time between two messages about one limit.
	tellEvery = time.Second
	// maxWord is the largest message that fits into one of gossip.
	maxWord = 800
)

// sharedLimit is a message about an endpoint's limit: on the pulls of an account or, without one, on requests of every
// kind.
type sharedLimit struct {
	Registry string `json:"registry"`
	URL      string `json:"url"`
	quota.Record
	Quiet time.Time `json:"quiet,omitzero"`
}

// same reports whether w says nothing that o does not. A later time alone is not news.
func (w sharedLimit) same(o sharedLimit) bool {
	w.Observed = o.Observed
	return w == o
}

// TellLimits calls tell with news about registries' limits on this process, at once and then at most once a second,
// until ctx ends. limit identifies the limit: a later message replaces an earlier one.
func (r *Registries) TellLimits(ctx context.Context, tell func(limit string, word []byte)) {
	told := map[string]sharedLimit{}
	for {
		now := map[string]sharedLimit{}
		r.eachEndpoint(func(c *registryClient, e *endpoint) { e.addMessages(now, c.name) })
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

// addMessages adds the messages about the endpoint's limits, without those received from others.
func (e *endpoint) addMessages(all map[string]sharedLimit, registry string) {
	for _, report := range e.quota.Reports() {
		all[report.Account] = sharedLimit{Registry: registry, URL: e.base.String(), Record: report}
	}
	if until := e.limiter.RetryAfter(); time.Until(until) > longestTurn { // else requests wait for it
		all[e.quota.Hash("\x00")] = sharedLimit{Registry: registry, URL: e.base.String(), Quiet: until.UTC()}
	}
}

// signalChange signals that a limit has changed.
func (s *shared) signalChange() { system.Wake(s.limits) }

var errWord = errors.New("cannot read another member's limit")

// HearLimit takes a message of another process's TellLimits. One about a registry that is not used here is ignored.
func (r *Registries) HearLimit(word []byte) error {
	var w sharedLimit
	if len(word) > maxWord || json.Unmarshal(word, &w) != nil {
		return errWord
	}
	w.Record = printableRecord(w.Record)
	r.eachEndpoint(func(c *registryClient, e *endpoint) {
		switch {
		case c.name != w.Registry || e.base.String() != w.URL:
		case w.Account == "":
			e.limiter.Pause(system.Earlier(w.Quiet, time.Now().Add(longestSharedQuiet)))
		default:
			e.quota.Merge(w.Record, c.accounts())
		}
	})
	return nil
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
