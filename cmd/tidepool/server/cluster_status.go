package server

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/missing"
	"github.com/tidepool-oci/tidepool/metrics"
	"github.com/tidepool-oci/tidepool/proxy/admin"
)

// ClusterStatus is the cluster as this member sees it; nil without a cluster.
type ClusterStatus struct {
	Self     string          `json:"self"`
	Ring     uint64          `json:"ring_version"` // counts the views that this member had
	Asked    uint64          `json:"asked"`        // questions to other members since the start
	Silent   uint64          `json:"silent"`       // of these, not answered
	Held     uint64          `json:"held"`         // objects that came from a member that does not own them, or not yet
	Spilt    uint64          `json:"spilt"`        // always 0: members that receive the same blob get it from each other
	Hub      uint64          `json:"hub"`          // questions that went to registries
	Copies   CopiesStatus    `json:"copies"`
	Trouble  string          `json:"trouble,omitempty"` // the reason why this member gets events of others late
	Members  []MemberStatus  `json:"members"`
	Lost     []LostStatus    `json:"lost,omitempty"`
	Pushes   *PushStatus     `json:"pushes,omitempty"`   // nil: nothing can have been pushed to the members
	Rollouts []RolloutStatus `json:"rollouts,omitempty"` // the largest first
}

// PushStatus says whether pushed images have their copies, and what waits for missing members.
type PushStatus = missing.Status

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
}

// doing returns this member's load.
func (c *clusterNode) doing() cluster.Doing {
	s := c.store.Stats()
	return cluster.Doing{Busy: c.traffic.Busy.Load(), Disk: s.DiskBytes, Budget: s.DiskBudget, Offline: c.offline(),
		Rollouts: c.router.Sharing.Rollouts()}
}

// offline returns which upstreams are offline at this member: all, or their names.
func (c *clusterNode) offline() string {
	select {
	case <-c.eventHandling.opened:
	default:
		return ""
	}
	all, each := c.eventHandling.registries().Offline()
	if all {
		return "all"
	}
	maps.DeleteFunc(each, func(_ string, offline bool) bool { return !offline })
	return strings.Join(slices.Sorted(maps.Keys(each)), ", ")
}

// status returns the members with what they report.
func (c *clusterNode) status(ctx context.Context) *ClusterStatus {
	if c == nil {
		return nil
	}
	v, n, k := c.members.View(), c.router.Stats(), c.copies.Stats()
	s := &ClusterStatus{
		Self: v.Self, Ring: v.Version, Asked: n.Asked, Silent: n.Silent, Held: n.Held, Spilt: n.Spilt, Hub: n.Hub, Members: []MemberStatus{},
		Copies: CopiesStatus{
			Replicas: max(1, c.router.Replicas), Given: k.Behind + k.Repaired + k.Handed + k.Pins, Bytes: k.Bytes, Failed: k.Failed,
			Hot: c.store.Stats().HotCopyBytes,
		},
	}
	s.Pushes = c.missing.Status()
	if err := c.members.Trouble(); err != nil {
		s.Trouble = err.Error()
	}
	shares, doing, left := v.Ring.Shares(), c.router.Remotes.Doing(ctx, v), c.router.Remotes.Exclusions()
	doing[v.Self] = c.doing()
	for _, name := range slices.Sorted(maps.Keys(v.Members)) {
		m := v.Members[name]
		one := MemberStatus{
			Name: m.Name, Addr: m.Addr, State: m.State.String(), Zone: m.Zone, Weight: m.Weight, Share: shares[name], Version: m.Version,
			Silent: left[name],
		}
		if d, ok := doing[name]; ok {
			one.Busy, one.Disk, one.Budget, one.Offline = &d.Busy, d.Disk, d.Budget, d.Offline
			for _, r := range d.Rollouts {
				s.Rollouts = append(s.Rollouts, RolloutStatus{r.Registry + "/" + r.Repo, r.Digest, r.Size, r.Complete, r.Receiving})
			}
		}
		s.Members = append(s.Members, one)
	}
	content.SortBy(s.Rollouts, func(a, b RolloutStatus) int { return cmp.Compare(b.Size, a.Size) })
	lost := c.members.Lost()
	for _, name := range slices.Sorted(maps.Keys(lost)) {
		s.Lost = append(s.Lost, LostStatus{name, lost[name]})
	}
	return s
}

// counted returns the numbers for metrics.
func (c *clusterNode) counted() *metrics.Cluster {
	if c == nil {
		return nil
	}
	v, n := c.members.View(), c.router.Stats()
	m := &metrics.Cluster{Ring: v.Version, Share: v.Ring.Shares()[v.Self], Told: n.Told, Silent: n.Silent, Held: n.Held,
		Spilt: n.Spilt, Hub: n.Hub, Members: map[string]int{}}
	k := c.copies.Stats()
	m.Behind, m.Repaired, m.Handed, m.Pins, m.Failed, m.Rounds, m.CopiedBytes = k.Behind, k.Repaired, k.Handed, k.Pins, k.Failed, k.Rounds, k.Bytes
	m.Sent, m.Received, m.Busy = c.traffic.Sent.Load(), c.traffic.Received.Load(), c.traffic.Busy.Load()
	gossip := c.members.Stats()
	m.Refused, m.RefusedGossip, m.Conflicts, m.Rejoins = c.traffic.Refused.Load(), gossip.Refused, gossip.Conflicts, gossip.Rejoins
	m.Streams, m.Health = gossip.Streams, gossip.Health
	m.HotCopies = c.store.Stats().HotCopyBytes
	if p := c.missing.Status(); p != nil {
		m.Missing, m.PushesRefused = len(p.Missing), p.Refused != ""
	}
	e := c.members.Stats().Events
	m.Events = map[string]uint64{"sent": e.Sent, "received": e.Received, "dropped": e.Dropped, "refused": e.Refused}
	for s := cluster.Joining; s <= cluster.Draining; s++ {
		m.Members[s.String()] = 0
	}
	for _, one := range v.Members {
		m.Members[one.State.String()]++
	}
	return m
}

// Ring is the document GET /api/v1/ring.
type Ring struct {
	Schema  int            `json:"schema"`
	Self    string         `json:"self"`
	Ring    uint64         `json:"ring_version"`
	Members []MemberStatus `json:"members"`
	Digest  string         `json:"digest,omitempty"`     // of a blob
	Repo    string         `json:"repository,omitempty"` // whose tags, manifests and lists
	Owners  []string       `json:"owners,omitempty"`
	Pushes  *PushStatus    `json:"pushes,omitempty"`
	Silent  []string       `json:"silent,omitempty"` // of POST /api/v1/lost: members that have not confirmed it
}

var errNoCluster = errors.New("this tidepool is not in a cluster (cluster.bind makes it a member)")

// ring returns the members' shares and the owners of a blob or an image. find looks an image up.
func (c *clusterNode) ring(ctx context.Context, what string, find func(string) (content.Ref, []content.Ref, error)) (any, error) {
	if c == nil {
		return nil, errNoCluster
	}
	s := c.status(ctx)
	doc := Ring{Schema: Schema, Self: s.Self, Ring: s.Ring, Members: s.Members, Pushes: s.Pushes}
	if what == "" {
		return doc, nil
	}
	var of content.Ref
	if IsDigest(what) {
		d, err := content.ParseDigest(what)
		if err != nil {
			return nil, err
		}
		of, doc.Digest = content.Ref{Kind: content.KindBlob, Digest: d}, d.String()
	} else {
		_, places, err := find(what)
		if err != nil {
			return nil, err
		}
		of = places[0]
		doc.Repo = of.Registry + "/" + of.Repo
	}
	for _, m := range c.members.View().Ring.Owners(cluster.KeyOf(of), max(2, c.router.Replicas)) {
		doc.Owners = append(doc.Owners, m.Name)
	}
	return doc, nil
}

// lose has all members go on without a missing one.
func (c *clusterNode) lose(ctx context.Context, o admin.LostOrder) (any, error) {
	if c == nil {
		return nil, errNoCluster
	}
	silent, err := c.missing.Lose(ctx, o.Member)
	if err != nil {
		return nil, err
	}
	s := c.status(ctx)
	return Ring{Schema: Schema, Self: s.Self, Ring: s.Ring, Members: s.Members, Pushes: s.Pushes, Silent: silent}, nil
}

// IsDigest reports whether a text is meant as a digest.
func IsDigest(text string) bool {
	return strings.HasPrefix(text, "sha256:") || strings.HasPrefix(text, "sha512:")
}
