package claims

import (
	"slices"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster/internal/roster"
)

// This file finds the lost members that may have taken pushed images with them. Placements show that: a repair replaces a lost keeper,
// so a repository that still has only lost keepers was not repaired in time.

// LostKeepers returns the lost members that kept a repository of which no keeper remains, sorted by name.
func (c *Claims) LostKeepers() []roster.Record {
	lost := slices.DeleteFunc(c.Roster().Records(), func(r roster.Record) bool { return r.Lost.IsZero() })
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
	return slices.DeleteFunc(lost, func(r roster.Record) bool { return !wasKeeper[r.ID] })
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
