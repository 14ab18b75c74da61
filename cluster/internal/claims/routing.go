package claims

import (
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster/membership"
)

// The ring says where a repository belongs, and its placement where it is. Requests go to where it is, so that they never wait for a move.

// maxOrder is how many members of the ring are considered for a request.
const maxOrder = 4

// onRing returns up to n members in the order in which they own a repository, without those that take no part.
func (c *Claims) onRing(repo content.Ref, n int) []member {
	return c.o.View().Ring.Among(membership.KeyOf(repo.Repository()), n, c.takesPart)
}

func (c *Claims) takesPart(m member) bool {
	if m.Name == c.self() {
		return c.Unfit() == nil
	}
	return !c.roster.IsAbsent(m.Name)
}

// keepersOf returns the names of a repository's keepers that respond.
func (c *Claims) keepersOf(repo content.Ref) (names []string) {
	for _, k := range c.placementOf(repo).Keepers {
		if c.roster.IsPresent(k) {
			names = append(names, k.Name)
		}
	}
	return names
}

// Keepers returns the other members that keep a repository and are not missing.
func (c *Claims) Keepers(repo content.Ref) (members []member) {
	v := c.o.View()
	for _, name := range c.keepersOf(repo) {
		if m, runs := v.Members[name]; runs && name != v.Self {
			members = append(members, m)
		}
	}
	return members
}

// Order returns the members that answer for a repository, the one that should do so first: the keepers, then the owners on the ring, and
// last the members whose disks are full.
func (c *Claims) Order(repo content.Ref) (names []string) {
	<-c.opened
	v, keepers := c.o.View(), c.keepersOf(repo)
	for _, m := range c.onRing(repo, maxOrder) {
		names = append(names, m.Name)
	}
	for _, name := range slices.Sorted(slices.Values(keepers)) {
		if m, runs := v.Members[name]; runs && c.takesPart(m) && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	isFullHere := c.replica.Full() // the roster learns that up to a second later
	rank := func(name string) (rank int) {
		switch {
		case !slices.Contains(keepers, name):
			rank = 2
		case v.Members[name].State != membership.Ready:
			rank = 1
		}
		if c.roster.IsFull(name) || isFullHere && name == c.self() {
			rank += 3
		}
		return rank
	}
	slices.SortStableFunc(names, func(a, b string) int { return rank(a) - rank(b) })
	return names
}

// isFirst reports whether a result of Order has this member answer for the repository.
func (c *Claims) isFirst(order []string) bool { return len(order) == 0 || order[0] == c.self() }

// owners returns up to n members that should keep a repository, in their order. A member whose disk is full gets no further repository,
// but keeps one until a change does not fit.
func (c *Claims) owners(repo content.Ref, n int) []member {
	keepers := c.keepersOf(repo)
	return c.o.View().Ring.Among(membership.KeyOf(repo.Repository()), n, func(m member) bool {
		return c.takesPart(m) && !c.hasNoRoom(m.Name) && (!c.roster.IsFull(m.Name) || slices.Contains(keepers, m.Name))
	})
}

// noRoomTime is how long a member that has rejected entries for lack of space gets no others.
const noRoomTime = 20 * time.Second

func (c *Claims) noteNoRoom(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.noRoom[name] = time.Now().Add(noRoomTime)
}

func (c *Claims) hasNoRoom(name string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Now().Before(c.noRoom[name]) {
		return true
	}
	delete(c.noRoom, name)
	return false
}

func isAmong(members []member, name string) bool {
	return slices.ContainsFunc(members, func(m member) bool { return m.Name == name })
}

// rankAmong returns the index of a member. Those that are not among the members come last.
func rankAmong(members []member, name string) uint {
	return uint(slices.IndexFunc(members, func(m member) bool { return m.Name == name }))
}
