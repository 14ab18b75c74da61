// Package roster tracks the members that may have pushed images, whether they run or not, and decides whether those that respond may
// continue without the others (quorum.go). Gossip cannot do that, because it forgets a member seconds after its death.
//
// Each member has its own roster, with one Record per member. Package claims exchanges the records, and the newer one wins (Merge).
// A member is in one of four states:
//
//	present  It responds.
//	missing  It does not respond. Repositories that need it wait. Each member observes this for itself (missing.go).
//	lost     It was missing for too long, or an operator gave it up. Nobody waits for it, although it may have had the only copy of an image.
//	left     It handed over all its images and stopped.
//
// Lost and left members are gone. A lost member may only have been partitioned, and have taken pushes meanwhile. So when it returns, its
// record notes the period in which it was apart, all claims become invalid (Epoch), and the next ones look for conflicting tags.
package roster

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
)

const (
	// Patience is how long the others wait for a missing member. The survivor of two members cannot tell a crash from a partition, but
	// crashes are far more common, and pushes cannot stay blocked for much longer.
	Patience = 10 * time.Minute
	// goneTTL and maxGone limit the records of members that are gone. A member that returns after goneTTL may wait for them once more.
	goneTTL, maxGone = 30 * 24 * time.Hour, 1000
	// apartTTL is how long claims look for conflicts after a member was apart. All repositories are compared within minutes.
	apartTTL = 24 * time.Hour
	// conflictTTL is how long a conflict is shown, and maxConflicts how many of them for each member. The log has all.
	conflictTTL, maxConflicts = 7 * 24 * time.Hour, 20
)

// Roster is one member's list. It is safe for concurrent use.
type Roster struct {
	self   ID
	opened time.Time

	file    File          // nil: it could not be read, so it must not be overwritten
	saving  chan struct{} // full while the file is written
	isDirty atomic.Bool   // records have changed since then

	mu      sync.Mutex // guards the fields below
	records map[ID]Record
	sum     uint64 // see Sum
	digest  Digest
	epoch   uint64 // see Epoch

	// What this member has observed. It is neither saved nor sent.
	missing   map[ID]time.Time // since when members do not respond
	answering map[string]ID    // the data directory that responds under each name
	absent    map[string]bool  // caches IsAbsent; nil: outdated
	presence  uint64           // see Presence
}

// Self returns this member's record.
func (r *Roster) Self() Record {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.records[r.self]
}

// Records returns all records, sorted by name.
func (r *Roster) Records() []Record {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.sorted()
}

func (r *Roster) sorted() []Record {
	return slices.SortedFunc(maps.Values(r.records), func(a, b Record) int { return strings.Compare(a.Name+" "+a.Disk, b.Name+" "+b.Disk) })
}

// Epoch increases when a member returns that may have taken pushes without a claim from this one. Claims of earlier epochs are invalid.
func (r *Roster) Epoch() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.epoch
}

// Update changes this member's record.
func (r *Roster) Update(change func(own *Record)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	own := r.records[r.self]
	change(&own)
	own.Version++
	r.set(own)
}

// NextGeneration has this member's record show that it has stored entries.
func (r *Roster) NextGeneration() {
	r.Update(func(own *Record) { own.Version = nextGeneration(own.Version) })
}

// IsOutdated reports whether a version of a member's record is from before its latest generation, which means that it runs on a snapshot.
func (r *Roster) IsOutdated(id ID, version uint64) bool {
	x, _ := r.Get(id)
	return x.Version >= nextGeneration(version)
}

// Get returns the record of a member.
func (r *Roster) Get(id ID) (x Record, known bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	x, known = r.records[id]
	return x, known
}

// AddConflict records a conflict that this member has decided.
func (r *Roster) AddConflict(c Conflict) {
	r.Update(func(own *Record) {
		own.Conflicts = append([]Conflict{c}, own.Conflicts[:min(len(own.Conflicts), maxConflicts-1)]...)
	})
}

// Conflicts returns the recent conflicts of all members, the latest first.
func (r *Roster) Conflicts() (all []Conflict) {
	for _, x := range r.Records() {
		all = append(all, x.Conflicts...)
	}
	slices.SortStableFunc(all, func(a, b Conflict) int { return b.At.Compare(a.At) })
	return slices.DeleteFunc(all, func(c Conflict) bool { return time.Since(c.At) > conflictTTL })
}

// Apart returns since when a member may have taken pushes without the others, if it came back recently.
func (r *Roster) Apart(id ID) (since time.Time, was bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	x := r.records[id]
	if x.isLost() { // it has not yet learned that it was lost
		return x.Lost, true
	}
	return x.Apart.From, time.Since(x.Apart.To) < apartTTL
}

// Merge adds the records of another member's roster, and keeps the newer of two records of the same member.
func (r *Roster) Merge(records ...Record) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, theirs := range records {
		ours, known := r.records[theirs.ID]
		if !known && theirs.hasExpired() {
			continue
		}
		merged := ours
		switch isSelf := theirs.ID == r.self; {
		case isSelf && theirs.Version >= nextGeneration(ours.Version):
			// This member runs on a snapshot. It lacks entries and placements, and has been apart since its start.
			merged.Version = nextGeneration(theirs.Version)
			merged.Restored, merged.Votes = merged.Version, false
			theirs.Apart = spanUntilNow(r.opened, system.Later(theirs.Apart.To, ours.Apart.To))
		case isSelf && theirs.replaces(ours): // the others have lost this member, which refutes that
			merged.Version = theirs.Version + 1
		case !known || theirs.replaces(ours):
			merged = theirs
		}
		merged.Apart = lastApart(merged, ours, theirs)
		wasApart := !merged.Apart.To.Equal(ours.Apart.To)
		if hasReturned := wasApart || ours.isLost(); hasReturned && !merged.IsGone() {
			r.epoch++
		}
		if !known || wasApart || merged.replaces(ours) {
			r.set(merged)
		}
	}
}

// lastApart returns the Apart of a record that was merged from two others. If one of these says "lost since 10:00" and the merged one does
// not, the member has just returned, and was apart from 10:00 until now.
func lastApart(merged, a, b Record) Span {
	last := a.Apart
	if b.Apart.To.After(last.To) {
		last = b.Apart
	}
	for _, since := range []time.Time{a.Lost, b.Lost} {
		if merged.isLost() || since.IsZero() || since.Equal(last.From) {
			continue
		}
		if since.After(last.From) && since.Before(last.To) { // another member noticed the same absence earlier
			since = last.From
		}
		return spanUntilNow(since, last.To)
	}
	return last
}

// spanUntilNow returns a span that ends after the previous one, even if a member whose clock is ahead has ended that.
func spanUntilNow(from, previousEnd time.Time) Span {
	return Span{from, system.Later(time.Now(), previousEnd.Add(1))}
}

// set stores a record, and updates all that is derived from the records. r.mu is held.
func (r *Roster) set(x Record) {
	old, known := r.records[x.ID]
	if known {
		r.toggleChecksums(old)
	}
	r.toggleChecksums(x)
	r.records[x.ID] = x
	r.isDirty.Store(true)
	r.absent = nil
	if !known || old.IsGone() != x.IsGone() || old.Full != x.Full || old.Restored != x.Restored || old.Votes != x.Votes {
		r.presence++
	}
	if x.IsGone() {
		delete(r.missing, x.ID)
	} else if other, responds := r.answering[x.Name]; responds && other != x.ID { // another data directory has taken its name
		r.silent(x.Name, other)
	}
}

// ForgetGone removes the records beyond goneTTL and maxGone.
func (r *Roster) ForgetGone() {
	r.mu.Lock()
	defer r.mu.Unlock()
	gone := slices.DeleteFunc(slices.Collect(maps.Values(r.records)), func(x Record) bool { return !x.IsGone() || x.ID == r.self })
	slices.SortFunc(gone, func(a, b Record) int { return b.goneSince().Compare(a.goneSince()) })
	for i, x := range gone {
		if i >= maxGone || x.hasExpired() {
			delete(r.records, x.ID)
			r.toggleChecksums(x)
			if r.answering[x.Name] == x.ID {
				delete(r.answering, x.Name)
			}
			r.absent = nil
		}
	}
}
