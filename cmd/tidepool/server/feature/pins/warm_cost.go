package pins

import (
	"context"
	"maps"
	"slices"

	"github.com/tidepool-oci/tidepool/cache/warm"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// WarmCost is a line at the start of the answer to an order: what it will spend at a registry with a pull rate limit.
type WarmCost struct {
	Schema    int    `json:"schema"`
	State     string `json:"state"` // cost
	Registry  string `json:"registry"`
	Pulls     int    `json:"pulls"` // without signatures
	Limit     int    `json:"limit"` // 0: not known
	Remaining int    `json:"remaining"`
	Reserve   int    `json:"reserve"` // the part of Remaining that warm does not use
}

// StateCost is the state of a WarmCost.
const StateCost = "cost"

// costOf returns what an order will spend.
func (s *service) costOf(ctx context.Context, order warm.Order, isDryRun bool) (all []WarmCost) {
	l := s.Live()
	statsOf := func(registry string) (u upstream.Stats) {
		all := l.Registries.Stats()
		if i := slices.IndexFunc(all, func(u upstream.Stats) bool { return u.Registry == registry }); i >= 0 {
			return all[i]
		}
		return u
	}
	// A member learns of a limit from the others, which takes a moment and starts over after a reload. A dry run does not rely on that.
	mayNotKnowHub := statsOf("docker.io").Requests == 0 || isDryRun && s.Cluster != nil
	pulls := s.warmer().Cost(ctx, order, func(registry string) bool {
		return l.Registries.LimitsPulls(registry) || registry == "docker.io" && mayNotKnowHub
	})
	for _, registry := range slices.Sorted(maps.Keys(pulls)) {
		if pulls[registry] == 0 && !l.Registries.LimitsPulls(registry) {
			continue
		}
		cost := WarmCost{Schema: feature.Schema, State: StateCost, Registry: registry, Pulls: pulls[registry]}
		for _, e := range statsOf(registry).Endpoints {
			for _, a := range e.Accounts {
				cost.Limit, cost.Remaining = cost.Limit+max(0, a.Limit), cost.Remaining+max(0, a.Remaining)
			}
		}
		if u := l.Config.Upstreams[registry]; u != nil {
			cost.Reserve = (cost.Limit*max(0, int(u.Reserve)) + 99) / 100
		}
		all = append(all, cost)
	}
	return all
}
