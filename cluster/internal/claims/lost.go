package claims

import (
	"maps"
	"slices"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster/internal/roster"
)

// This file finds the members that may have taken pushed images with them. Placements show that: a repair replaces a lost keeper,
// so a repository that still has only lost keepers was not repaired in time.

// GiveUp records that an operator does not expect a member back, unless it has been back since a version of its record.
func (c *Claims) GiveUp(id roster.ID, version uint64) {
	c.mu.Lock()
	c.givenUp[id] = max(c.givenUp[id], version)
	c.mu.Unlock()
	c.Lose(id, version)
}

func (c *Claims) isGivenUp(r roster.Record) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.givenUp[r.ID] >= r.Version
}

// Unheard returns the names of the members that may have pushed images that neither this one nor the responders to a request have.
// It returns an error if this member may not know the others yet.
func (c *Claims) Unheard(hasResponded func(name string) bool) (names []string, err error) {
	if !c.Active() {
		return nil, nil
	}
	_, present := c.Roster().Others()
	for id := range present {
		present[id] = present[id] && hasResponded(id.Name)
	}
	unheard := map[string]bool{}
	addBlocking := func(keepers ...roster.Keeper) {
		for _, m := range c.roster.Blocking(present, keepers...) {
			unheard[m.Name] = true
		}
	}
	addBlocking()
	for _, p := range c.placements.All() {
		if c.Decides(p.Registry) && !slices.ContainsFunc(p.Keepers, func(k roster.Keeper) bool { return present[k.ID] && c.roster.IsPresent(k) }) {
			addBlocking(p.Keepers...)
		}
	}
	for _, r := range c.LostKeepers() {
		unheard[r.Name] = true
	}
	return slices.Sorted(maps.Keys(unheard)), c.seeking()
}

// LostKeepers returns the lost members that kept a repository of which no keeper remains, or that had repositories without a placement,
// sorted by name. It omits those that an operator has given up.
func (c *Claims) LostKeepers() []roster.Record {
	lost := slices.DeleteFunc(c.Roster().Records(), func(r roster.Record) bool { return r.Lost.IsZero() || c.isGivenUp(r) })
	if len(lost) == 0 {
		return nil
	}
	wasKeeper := map[roster.ID]bool{}
	for _, p := range c.placements.All() {
		if c.Decides(p.Registry) { // otherwise nothing keeps the placement up to date
			for _, k := range slices.Concat(c.lostKeepersOf(p)...) {
				wasKeeper[k.ID] = true
			}
		}
	}
	return slices.DeleteFunc(lost, func(r roster.Record) bool { return r.Placed && !wasKeeper[r.ID] })
}

// HasLostKeepers reports whether a repository may have lost images together with all its keepers.
func (c *Claims) HasLostKeepers(repo content.Ref) bool {
	return len(c.lostKeepersOf(c.placementOf(repo))) > 0
}

// lostKeepersOf returns the sets of a repository's present and earlier keepers of which none remains.
func (c *Claims) lostKeepersOf(p placement) (sets [][]roster.Keeper) {
	for _, keepers := range append(slices.Clone(p.Lost), p.Keepers) {
		if c.noneRemains(keepers) {
			sets = append(sets, keepers)
		}
	}
	return sets
}

// noneRemains reports whether one of some keepers is lost, and no other responds or has handed over what it had.
func (c *Claims) noneRemains(keepers []roster.Keeper) bool {
	isOneLost := false
	for _, k := range keepers {
		r, known := c.roster.Get(k.ID)
		if !known || !r.Left.IsZero() || c.roster.IsPresent(k) {
			return false
		}
		isOneLost = isOneLost || !r.Lost.IsZero()
	}
	return isOneLost
}
