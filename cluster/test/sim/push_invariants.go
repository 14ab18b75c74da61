package sim

import (
	"os"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// The model in push_model.go checks the order of answers. This file checks what the disks really have.

const (
	// repairTime is long enough to notice a failure and to copy the few images of a run.
	repairTime = 45 * time.Second
	// longestWait is the limit for the lock of a claim in docs/internals/architecture.md, and the time to find a member silent before that.
	longestWait = 25 * time.Second
)

// acknowledged returns the layers whose upload was acknowledged.
func (c *Clients) acknowledged() (layers []content.Digest) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range c.repos {
		for image := 1; image <= r.images; image++ {
			if r.uploaded&(1<<image) != 0 {
				layers = append(layers, content.Sum(r.layer(image)))
			}
		}
	}
	return layers
}

// census returns the acknowledged layers on each disk, whether its member runs or not, and the number of replicas of each layer.
func (s *Sim) census() (kept map[*member]map[content.Digest]bool, replicas map[content.Digest]int) {
	s.settle()
	var layers []content.Digest
	if s.clients != nil { // scripted tests have none
		layers = s.clients.acknowledged()
	}
	kept, replicas = map[*member]map[content.Digest]bool{}, map[content.Digest]int{}
	for _, m := range s.members {
		kept[m] = keptOn(m.dir, layers)
	}
	for _, d := range layers {
		replicas[d] += 0
		for _, has := range kept {
			if has[d] {
				replicas[d]++
			}
		}
	}
	return kept, replicas
}

// isCalm reports whether a repair could have finished: for repairTime nothing has happened, and members with working disks reach each other.
func (s *Sim) isCalm() bool {
	live := s.live()
	for _, a := range live {
		if !a.member.disk.works() || slices.ContainsFunc(live, func(b *running) bool { return !s.net.Connected(a.member.host(), b.member.host()) }) {
			return false
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(live) > 1 && time.Since(s.changed) >= repairTime
}

// destroy deletes the data directory of a member that does not run. Unless excused, that must not take the last replica of anything.
func (s *Sim) destroy(m *member, excused bool) error {
	kept, replicas := s.census()
	lost := 0
	for d, has := range kept[m] {
		if has && replicas[d] == 1 {
			lost++
		}
	}
	if lost > 0 && !excused {
		s.fail("%d of %d layers are lost with the disk of %s, although there was time to replicate them", lost, len(replicas), m.name)
	}
	s.wiped, s.mayHaveLost = true, s.mayHaveLost || excused
	return os.RemoveAll(m.dir)
}

// checkReportedReplicas checks that no member reports more replicas than its layers have. The members must have had time to notice the
// last failure. If restored is true, the replicas must be complete again, and the members must say so.
func (s *Sim) checkReportedReplicas(restored bool) {
	kept, replicas := s.census()
	wanted := min(s.pushCopies, len(s.live()))
	for _, r := range s.live() {
		status, _ := r.claims.Status()
		least := s.pushCopies
		for d, has := range kept[r.member] {
			if has {
				least = min(least, replicas[d])
			}
		}
		if status.Least > least {
			s.fail("%s reports %d replicas, but one of its layers has %d", r.member.name, status.Least, least)
		} else if restored && status.Least < wanted {
			s.fail("%s still reports %d replicas, want %d", r.member.name, status.Least, wanted)
		}
	}
}

// rest lets time pass without requests, which take most of a run's CPU time.
func (s *Sim) rest(long time.Duration) {
	s.clients.resting.Store(true)
	defer s.clients.resting.Store(false)
	time.Sleep(long)
}

// expectService checks that no request is refused for a while.
func (s *Sim) expectService(while string, long time.Duration) {
	before := s.clients.refused()
	time.Sleep(long)
	if n := s.clients.refused() - before; n > 0 {
		s.fail("%d requests were refused while %s", n, while)
	}
}

func (c *Clients) refused() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.result.Refused
}
