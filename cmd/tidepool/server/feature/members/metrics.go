package members

import (
	"github.com/tidepool-oci/tidepool/cluster/membership"
	"github.com/tidepool-oci/tidepool/metrics"
)

// counted returns the numbers for metrics.
func (s *service) counted() *metrics.Cluster {
	if s.Cluster == nil {
		return nil
	}
	v, n := s.Cluster.Gossip.View(), s.Cluster.Router.Stats()
	m := &metrics.Cluster{Ring: v.Version, Share: v.Ring.Shares()[v.Self], Told: n.Told, Silent: n.Silent, Held: n.Held,
		Hub: n.Hub, Members: map[string]int{}}
	k := s.Cluster.Copies.Stats()
	m.Behind, m.Repaired, m.Handed, m.Pins, m.Failed, m.Rounds, m.CopiedBytes = k.Behind, k.Repaired, k.Handed, k.Pins, k.Failed, k.Rounds, k.Bytes
	m.Sent, m.Received, m.Busy = s.Cluster.Traffic.Sent.Load(), s.Cluster.Traffic.Received.Load(), s.Cluster.Traffic.Busy.Load()
	gossip := s.Cluster.Gossip.Stats()
	m.Refused, m.RefusedGossip, m.Conflicts, m.Rejoins = s.Cluster.Traffic.Refused.Load(), gossip.Refused, gossip.Conflicts, gossip.Rejoins
	m.Streams, m.Health = gossip.Streams, gossip.Health
	m.FromOtherZones = s.Cluster.Traffic.FromOtherZones.Load()
	m.HotCopies = s.Store.Stats().HotCopyBytes
	if p := s.pushStatus(); p != nil {
		m.Missing, m.PushesRefused, m.LeastReplicas = len(p.Missing), p.Refused != "", p.Least
	}
	e := gossip.Events
	m.Events = map[string]uint64{"sent": e.Sent, "received": e.Received, "dropped": e.Dropped, "refused": e.Refused}
	for state := membership.Joining; state <= membership.Draining; state++ {
		m.Members[state.String()] = 0
	}
	for _, one := range v.Members {
		m.Members[one.State.String()]++
	}
	return m
}
