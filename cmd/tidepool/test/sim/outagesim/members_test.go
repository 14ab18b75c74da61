package outagesim

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster"
	"github.com/tidepool-oci/tidepool/cluster/membership"
	member "github.com/tidepool-oci/tidepool/cmd/tidepool/server/node"
)

// zoneCount is the number of zones. Member i is in zone i % zoneCount.
const zoneCount = 3

// setState tells all members of a change, as gossip would. A member without a state is gone.
func (c *site) setState(i int, state ...membership.State) {
	c.mu.Lock()
	delete(c.states, i)
	for _, s := range state {
		c.states[i] = s
	}
	if !slices.Contains(state, cluster.Ready) {
		c.lastDeparture = time.Now()
	}
	c.version++
	close(c.changed)
	c.changed = make(chan struct{})
	c.mu.Unlock()
	for _, s := range c.running() {
		s.router.Remotes.Keep(s.view().Members)
		s.cache.InUse().RecheckAll()
	}
}

func (c *site) nextChange() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.changed
}

// crash stops members without a handover.
func (c *site) crash(members ...int) {
	for _, i := range members {
		c.halt(i)
	}
	time.Sleep(5 * time.Second)
	for _, i := range members {
		c.setState(i)
	}
}

// drain stops members gracefully and nearly at once, so that the first ones hand over to those that are about to leave too.
func (c *site) drain(members ...int) {
	var leavers sync.WaitGroup
	for _, i := range members {
		s := c.servers[i]
		s.isLeaving.Store(true)
		leavers.Go(func() {
			time.Sleep(time.Duration(i) * 100 * time.Millisecond)
			ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
			defer cancel()
			c.setState(i, membership.Draining)
			s.copies.HandOver(ctx)
			c.halt(i)
			c.setState(i)
		})
	}
	leavers.Wait()
}

// roll restarts one member after another, with new disks if they are ephemeral.
func (c *site) roll(isEphemeral bool) {
	for i := range c.dirs {
		c.drain(i)
		time.Sleep(30 * time.Second)
		if isEphemeral {
			c.dirs[i] = c.t.TempDir()
		}
		c.start(i)
		time.Sleep(10 * time.Second)
	}
}

// changeMembers does to the cluster what happens to real ones, in the middle of the outage. Images that were safe have to stay so.
// Without room for second copies, that is promised only while every disk comes back.
func (c *checker) changeMembers() {
	n := c.site.setup.members
	type event struct {
		name string
		do   func()
	}
	events := []event{{"no member changes", func() {}}, {"m0 restarts", func() { c.site.restart(0) }}}
	if n > 1 {
		events = append(events, event{"a member joins", c.site.add})
	}
	if n > 1 && !c.isTight {
		var zone, upperHalf []int
		for i := range n {
			if i%zoneCount == 1 {
				zone = append(zone, i)
			}
			if i >= n/2 {
				upperHalf = append(upperHalf, i)
			}
		}
		events = append(events,
			event{"m1 dies", func() { c.site.crash(1) }},
			event{"a zone dies", func() { c.site.crash(zone...) }},
			event{"the cluster is scaled down", func() { c.site.drain(upperHalf...) }},
			event{"all members restart", func() { c.site.roll(false) }},
			event{"all members are replaced", func() { c.site.roll(true) }})
	}
	chosen := events[c.random.IntN(len(events))]
	c.logf("%s", chosen.name)
	c.event = chosen.name
	chosen.do()
}

func (s *server) IsStandby(part content.Ref) bool {
	owners := s.view().Ring.Owners(cluster.KeyOf(part), 2)
	return len(owners) == 2 && owners[1].Name == s.name
}

// HasAllMembers is false, as after an upgrade: these members do not remember the size of their cluster.
func (s *server) HasAllMembers() bool { return false }

func (s *server) IsSettled() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.lastDeparture) > 2*time.Minute
}

func (*server) CopyRate() int64 { return 0 }

func (s *server) HaveTwoCopies(_ context.Context, parts []content.Ref) (result []bool) {
	for _, part := range parts {
		owners := s.view().Ring.Owners(cluster.KeyOf(part), 2)
		holders := slices.DeleteFunc(s.running(), func(other *server) bool {
			return !slices.ContainsFunc(owners, func(m cluster.Member) bool { return m.Name == other.name }) ||
				!other.cache.InUse().Answer(cache.InUseQuestion{Parts: []content.Ref{part}})[0].Servable
		})
		result = append(result, len(holders) == 2)
	}
	return result
}

func (s *server) IsFirst(ref content.Ref) bool { return member.IsFirst(s.view(), ref) }

func (s *server) RingID() string { return member.RingID(s.view()) }

// PinnedAs returns the operator's latest pin of a tag at any member. Real members learn that from a shared list.
func (s *server) PinnedAs(tag content.Ref) (d content.Digest, asOf time.Time) {
	var pinnedAt time.Time
	for _, m := range s.running() {
		if p, ok := m.cache.FindPin("operator", tag); ok && len(p.Parts) > 0 && p.At.After(pinnedAt) {
			d, asOf, pinnedAt = p.Parts[0].Digest, p.Parts[0].AsOf, p.At
		}
	}
	return d, asOf
}
