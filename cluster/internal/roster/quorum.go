package roster

import (
	"slices"
	"time"
)

// Blocking returns the members without which this one and the present ones may not decide about a repository; none: they may. keepers
// are those of the repository's latest placement.
//
// They need a majority, so that they know that placement and the missing members cannot decide too. And they need all acknowledged
// entries: each keeper has them. A member that is not Placed may have entries that no placement tells of. Those are at as many members
// as its record says, so one of these is present if fewer are missing.
func (r *Roster) Blocking(present map[ID]bool, keepers ...Keeper) []Missing {
	r.mu.Lock()
	defer r.mu.Unlock()
	missing, majority := r.vote(present, true)
	if majority {
		hasKeeper := slices.ContainsFunc(keepers, func(k Keeper) bool {
			return (present[k.ID] || k.ID == r.self) && r.records[k.ID].Restored == k.Restored
		})
		isKeeper := func(m Missing) bool { return slices.ContainsFunc(keepers, func(k Keeper) bool { return k.ID == m.ID }) }
		isUnplaced := func(m Missing) bool { return !m.Placed }
		missing = slices.DeleteFunc(missing, func(m Missing) bool { return !isKeeper(m) && !isUnplaced(m) })
		mayHaveAll := func(m Missing) bool { return isKeeper(m) && !hasKeeper || isUnplaced(m) && len(missing) >= m.Copies }
		if !slices.ContainsFunc(missing, mayHaveAll) {
			return nil
		}
	}
	slices.SortFunc(missing, func(a, b Missing) int { return a.Since.Compare(b.Since) })
	return missing
}

// HasMajority reports whether this member and the present ones outvote all others.
func (r *Roster) HasMajority(present map[ID]bool) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, majority := r.vote(present, true)
	return majority
}

// CanSpareSelf reports whether the present members would outvote all others if this one had left.
func (r *Roster) CanSpareSelf(present map[ID]bool) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, majority := r.vote(present, false)
	return majority
}

// vote returns the members that are neither present nor gone, and whether the present ones outvote them. A missing member counts even if it
// had no vote, because it may have got one since. A tie goes to the side with the first name. r.mu is held.
func (r *Roster) vote(present map[ID]bool, withSelf bool) (missing []Missing, majority bool) {
	votes, first, hasFirst := 0, ID{}, false
	for id, x := range r.records {
		here := present[id] || id == r.self
		switch {
		case x.IsGone(), here && !x.Votes, id == r.self && !withSelf:
			continue
		case here:
			votes++
		default:
			since, known := r.missing[id]
			if !known {
				since = time.Now()
			}
			missing = append(missing, Missing{x, since})
		}
		if first.Name == "" || id.Name < first.Name || id.Name == first.Name && id.Disk < first.Disk {
			first, hasFirst = id, here
		}
	}
	n := len(missing)
	return missing, n == 0 || votes > n || votes == n && hasFirst
}
