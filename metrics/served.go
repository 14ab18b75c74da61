package metrics

import "github.com/tidepool-oci/tidepool/cache"

// PushedTier is the tier of pushed and imported content, wherever it is stored. That content is neither a hit nor a miss.
const PushedTier = "pushed"

// Hits are the responses that have delivered an upstream's content, by where it came from.
type Hits struct {
	Memory   uint64 `json:"memory"`
	Disk     uint64 `json:"disk"`
	Flight   uint64 `json:"flight"` // a download that was under way already
	Peer     uint64 `json:"peer"`   // another member of the cluster
	Upstream uint64 `json:"upstream"`
}

type responses struct{ count, bytes uint64 }

// noResponses has every tier, because rate() and increase() would miss the first increment of a new series.
func noResponses() map[string]responses {
	byTier := map[string]responses{PushedTier: {}}
	for _, tier := range tiers {
		byTier[tier.String()] = responses{}
	}
	return byTier
}

// SinceStart returns what this process has served and saved.
func (s *Saved) SinceStart() (Hits, Sum) {
	s.mu.Lock()
	defer s.mu.Unlock()
	from := func(tier cache.Tier) uint64 { return s.byTier[tier.String()].count }
	return Hits{from(cache.FromMemory), from(cache.FromDisk), from(cache.FromFlight), from(cache.FromPeer), from(cache.FromUpstream)}, s.sinceStart
}

func (to sink) served(byTier map[string]responses) {
	for tier, r := range byTier {
		to := to.with("tier", tier)
		to.counter("served_total", "Responses that delivered content to clients, by its source. Pushed and imported content has the tier pushed.", r.count)
		to.counter("served_bytes_total", "Bytes of content delivered to clients, by its source.", r.bytes)
	}
}
