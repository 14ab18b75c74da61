package members

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster"
)

// ClusterStatus is the cluster as this member sees it; nil without a cluster.
type ClusterStatus struct {
	Self     string          `json:"self"`
	Ring     uint64          `json:"ring_version"` // counts the views that this member had
	Asked    uint64          `json:"asked"`        // questions to other members since the start
	Silent   uint64          `json:"silent"`       // of these, not answered
	Held     uint64          `json:"held"`         // objects that came from a member that does not own them, or not yet
	Hub      uint64          `json:"hub"`          // questions that went to registries
	Copies   CopiesStatus    `json:"copies"`
	Trouble  string          `json:"trouble,omitempty"` // the reason why this member gets events of others late
	Members  []MemberStatus  `json:"members"`
	Lost     []LostStatus    `json:"lost,omitempty"`
	Pushes   *PushStatus     `json:"pushes,omitempty"`   // nil: nothing can have been pushed to the members
	Rollouts []RolloutStatus `json:"rollouts,omitempty"` // the largest first
}

// RolloutStatus is a blob that members receive from each other at the same time.
type RolloutStatus struct {
	Repo      string `json:"repository"`
	Digest    string `json:"digest"`
	Size      int64  `json:"size_bytes"`
	Complete  int    `json:"complete"`  // members that have received all of it
	Receiving int    `json:"receiving"` // members that are receiving it
}

// LostStatus is a member that stopped answering without leaving.
type LostStatus struct {
	Name  string    `json:"name"`
	Since time.Time `json:"since"`
}

// CopiesStatus counts the copies given to other members, and those stored for them.
type CopiesStatus struct {
	Replicas int    `json:"replicas"` // how many members keep an object
	Given    uint64 `json:"given"`    // number of copied objects
	Bytes    uint64 `json:"bytes"`    // size of these objects
	Failed   uint64 `json:"failed"`   // copies that another member has not accepted; they are tried again
	Hot      int64  `json:"hot_bytes"`
}

type MemberStatus struct {
	Name    string  `json:"name"`
	Addr    string  `json:"address"` // where other members fetch from it
	State   string  `json:"state"`   // joining, ready, draining
	Zone    string  `json:"zone,omitempty"`
	Weight  int     `json:"weight"`
	Share   float64 `json:"share"` // of the ring, 0 to 1
	Version string  `json:"version,omitempty"`
	Busy    *int64  `json:"busy,omitempty"`         // running answers to other members; missing if the member does not report them
	Disk    int64   `json:"disk_bytes,omitempty"`   // held
	Budget  int64   `json:"budget_bytes,omitempty"` // of the disk
	Offline string  `json:"offline,omitempty"`      // which upstreams are offline: all, or their names
	Silent  uint64  `json:"silent,omitempty"`       // how often this member has paused requests to it, because it did not answer

	DiskError  string `json:"disk_error,omitempty"`          // why it stores nothing new
	ClockAhead int64  `json:"clock_ahead_seconds,omitempty"` // of this member's clock, if the difference is large; negative: it is behind
}

// largeSkew is far more than NTP leaves, and begins to matter for the TTLs of tags.
const largeSkew = 10 * time.Second

// load returns what this member does, for the status at any member.
func (s *service) load() cluster.Doing {
	stored := s.Store.Stats()
	doing := cluster.Doing{Busy: s.Cluster.Traffic.Busy.Load(), Disk: stored.DiskBytes, Budget: stored.DiskBudget, Offline: s.offline(),
		Now: s.Now(), Rollouts: s.Cluster.Router.Sharing.Rollouts()}
	if err := s.Store.Health(); err != nil && stored.DiskFailed {
		doing.DiskError = err.Error()
	}
	return doing
}

// offline returns which upstreams are offline at this member: all, or their names.
func (s *service) offline() string {
	all, each := s.Live().Registries.Offline()
	if all {
		return "all"
	}
	maps.DeleteFunc(each, func(_ string, offline bool) bool { return !offline })
	return strings.Join(slices.Sorted(maps.Keys(each)), ", ")
}

func (s *service) Status(ctx context.Context) any { return s.status(ctx) }

// status returns the members with what they report.
func (s *service) status(ctx context.Context) *ClusterStatus {
	if s.Cluster == nil {
		return nil
	}
	v, n, k := s.Cluster.Gossip.View(), s.Cluster.Router.Stats(), s.Cluster.Copies.Stats()
	doc := &ClusterStatus{
		Self: v.Self, Ring: v.Version, Asked: n.Asked, Silent: n.Silent, Held: n.Held, Hub: n.Hub, Members: []MemberStatus{},
		Copies: CopiesStatus{
			Replicas: max(1, s.Cluster.Router.Replicas), Given: k.Behind + k.Repaired + k.Handed + k.Pins, Bytes: k.Bytes, Failed: k.Failed,
			Hot: s.Store.Stats().HotCopyBytes,
		},
	}
	if doc.Pushes = s.pushStatus(); doc.Pushes != nil {
		for _, x := range s.Cluster.Claims.LostKeepers() { // too costly for probes and metrics
			doc.Pushes.Lost = append(doc.Pushes.Lost, LostStatus{x.Name, x.Since.UTC()})
		}
	}
	if err := s.Cluster.Gossip.Trouble(); err != nil {
		doc.Trouble = err.Error()
	}
	shares, left := v.Ring.Shares(), s.Cluster.Router.Remotes.Exclusions()
	doing, ahead := s.Cluster.Doing(ctx, v, s.Now)
	doing[v.Self] = s.load()
	for _, name := range slices.Sorted(maps.Keys(v.Members)) {
		m := v.Members[name]
		one := MemberStatus{
			Name: m.Name, Addr: m.Addr, State: m.State.String(), Zone: m.Zone, Weight: m.Weight, Share: shares[name], Version: m.Version,
			Silent: left[name],
		}
		if ahead[name].Abs() >= largeSkew {
			one.ClockAhead = int64(ahead[name].Round(time.Second) / time.Second)
		}
		if d, ok := doing[name]; ok {
			one.Busy, one.Disk, one.Budget, one.Offline = &d.Busy, d.Disk, d.Budget, d.Offline
			one.DiskError = content.OneLine(d.DiskError)
			for _, r := range d.Rollouts {
				doc.Rollouts = append(doc.Rollouts, RolloutStatus{r.Registry + "/" + r.Repo, r.Digest, r.Size, r.Complete, r.Receiving})
			}
		}
		doc.Members = append(doc.Members, one)
	}
	slices.SortStableFunc(doc.Rollouts, func(a, b RolloutStatus) int { return cmp.Compare(b.Size, a.Size) })
	lost := s.Cluster.Unreachable()
	for _, name := range slices.Sorted(maps.Keys(lost)) {
		doc.Lost = append(doc.Lost, LostStatus{name, lost[name]})
	}
	return doc
}
