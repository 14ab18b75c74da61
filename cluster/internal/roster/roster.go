// Package roster has the members of a cluster that may have pushed images, whether they run or not. Gossip forgets a member seconds after
// its death; the roster keeps it until it has left in good order or is lost. It says whether those that answer may go on without the
// others. It sends nothing itself.
package roster

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
)

// ID names a member with one data directory. With an empty directory it is another member, which has nothing of the first one.
type ID struct {
	Name string `json:"name"`
	Disk string `json:"disk"`
}

// Record is what a member says of itself. Only Lost and Apart are set by others.
type Record struct {
	ID
	Version uint64 `json:"version"` // the greater one counts; see also generationSize
	Addr    string `json:"addr"`
	// Copies is the least number of members that have any one of its entries. If as many members are missing, the others may know
	// nothing of it.
	Copies int `json:"copies"`
	// Protocol is that of its version. Stored rosters may have records from before this and the next three fields existed.
	Protocol int `json:"protocol,omitempty"`
	// Placed means that the keepers of all its repositories are recorded. Without it, the member may have any repository.
	Placed bool `json:"placed,omitempty"`
	Full   bool `json:"full,omitempty"` // its disk takes no more
	// Restored is the Version at which it last found that its data directory was an old snapshot.
	Restored uint64 `json:"restored,omitempty"`
	// Votes means that it has met all members since it joined, or a majority of them. Until then it does not count towards a majority:
	// new members on both sides of a partition would make two.
	Votes bool      `json:"votes,omitempty"`
	Left  time.Time `json:"left,omitzero"` // when it left, after others had stored all that it has
	Lost  time.Time `json:"lost,omitzero"` // since when it is missing, if others go on without it
	// Apart is the last time during which others may have taken pushes without knowing of those here.
	Apart     Span       `json:"apart,omitzero"`
	Conflicts []Conflict `json:"conflicts,omitempty"` // that it has decided
}

// Protocol is that of members that record placements and take sealed copies.
const Protocol = 1

// generationSize divides versions into generations. A member begins a new one soon after it has stored entries. If the others know a later
// generation than its own, it has lost entries: its data directory was restored from a snapshot.
const generationSize = 1 << 20

func nextGeneration(version uint64) uint64 { return (version/generationSize + 1) * generationSize }

// Keeper is a data directory that has all entries of a repository. After a restore it is another one.
type Keeper struct {
	ID
	Restored uint64 `json:"restored,omitempty"`
}

// Keeper returns the member's data directory as it is now.
func (r Record) Keeper() Keeper { return Keeper{r.ID, r.Restored} }

// Span is a time from one moment to another.
type Span struct {
	From time.Time `json:"from,omitzero"`
	To   time.Time `json:"to"`
}

// Conflict is a tag to which members pushed different images while they were apart.
type Conflict struct {
	Tag   string    `json:"tag"`
	Kept  string    `json:"kept"`  // the digest that it stands for
	Other string    `json:"other"` // can be pulled by its digest
	At    time.Time `json:"at"`
}

// IsGone reports whether nobody waits for the member any more.
func (r Record) IsGone() bool { return !r.Left.IsZero() || !r.Lost.IsZero() }

// replaces reports whether r is later than another record of the same member.
func (r Record) replaces(other Record) bool {
	if r.Version != other.Version {
		return r.Version > other.Version
	}
	if r.Lost.IsZero() != other.Lost.IsZero() {
		return other.Lost.IsZero()
	}
	return r.Protocol > other.Protocol
}

const (
	// Patience is how long the others wait for a missing member. Of a pair, one mostly dies and is seldom cut off, and a team cannot wait
	// longer to push.
	Patience = 10 * time.Minute
	// goneTTL is how long a member that is gone is remembered, and maxGone how many of them. One that was away for longer waits for them
	// once more.
	goneTTL, maxGone = 30 * 24 * time.Hour, 1000
	// apartTTL is how long conflicts are looked for after members were apart. All repositories are compared within minutes.
	apartTTL = 24 * time.Hour
	// conflictTTL is how long a conflict is shown, and maxConflicts how many of them for each member. The log has all.
	conflictTTL, maxConflicts = 7 * 24 * time.Hour, 20
)

// File keeps a roster over a restart.
type File interface {
	ReadMembers() ([]byte, error) // nothing, if nothing was written
	WriteMembers([]byte) error
}

// document is the content of the file.
type document struct {
	Self    ID       `json:"self"`
	Members []Record `json:"members"`
}

// Roster is one member's list. It is safe for concurrent use.
type Roster struct {
	self   ID
	file   File          // nil: it could not be read, so it is not replaced
	saving chan struct{} // full while the file is written; guards saved
	saved  uint64

	mu        sync.Mutex
	records   map[ID]Record
	missing   map[ID]time.Time // since when members do not answer
	answering map[string]ID    // which member of each name answered last, unless it is silent since
	absent    map[string]bool  // see IsAbsent; nil: it has to be made anew
	earlier   int              // records of members with an earlier protocol that are not gone
	opened    time.Time
	changes   uint64
	presence  uint64
	epoch     uint64
	sum       uint64
	digest    Digest
}

// Open reads the roster of a member. If there is none, the member begins with what first returns. With an error it does so too, and
// counts as another member. existed reports whether there was a roster.
func Open(file File, name, addr string, first func() Record) (r *Roster, existed bool, err error) {
	r = &Roster{
		file: file, saving: make(chan struct{}, 1), records: map[ID]Record{}, missing: map[ID]time.Time{}, answering: map[string]ID{},
		opened: time.Now(),
	}
	var doc document
	b, err := file.ReadMembers()
	if err != nil {
		r.file = nil
	} else if b != nil {
		err = json.Unmarshal(b, &doc)
	}
	r.self = ID{name, strings.ToLower(rand.Text()[:10])}
	if err == nil && doc.Self.Name == name {
		r.self = doc.Self
	}
	r.answering[name] = r.self
	for _, x := range doc.Members {
		r.set(x)
	}
	own, known := r.records[r.self]
	if !known {
		own = first()
	}
	own.ID, own.Version, own.Addr, own.Votes, own.Left = r.self, own.Version+1, addr, own.Votes && own.Left.IsZero(), time.Time{}
	own.Protocol = Protocol
	r.set(own)
	return r, b != nil, err
}

// Save returns when all changes so far are durable.
func (r *Roster) Save() error {
	r.saving <- struct{}{}
	defer func() { <-r.saving }()
	r.mu.Lock()
	changes := r.changes
	r.mu.Unlock()
	if changes == r.saved || r.file == nil {
		return nil
	}
	b, err := json.MarshalIndent(document{r.self, r.Records()}, "", " ")
	if err = errors.Join(err, r.file.WriteMembers(b)); err != nil {
		return fmt.Errorf("cannot store the list of members: %w", err)
	}
	r.saved = changes
	return nil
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

// Epoch changes when a member appears that may have taken pushes without a claim from this one, and when AllPlace changes. Earlier claims
// are not valid any more.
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

// IsOutdated reports whether a member has had a later generation than a version of its record.
func (r *Roster) IsOutdated(id ID, version uint64) bool {
	x, _ := r.Get(id)
	return x.Protocol > 0 && x.Version >= nextGeneration(version)
}

// Get returns the record of a member.
func (r *Roster) Get(id ID) (x Record, known bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	x, known = r.records[id]
	return x, known
}

// AllPlace reports whether all members that are not gone record placements.
func (r *Roster) AllPlace() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.earlier == 0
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
	if !x.Lost.IsZero() { // it does not know that yet
		return x.Lost, true
	}
	return x.Apart.From, time.Since(x.Apart.To) < apartTTL
}

// Merge takes over what another member knows. If this one was lost, it says that it is back.
func (r *Roster) Merge(records ...Record) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, x := range records {
		old, known := r.records[x.ID]
		if !known && x.hasExpired() {
			continue
		}
		now := old
		switch {
		case x.ID == r.self && x.Version >= nextGeneration(old.Version): // its directory is a snapshot, which lacks placements too
			now.Version = nextGeneration(x.Version)
			now.Restored, now.Votes = now.Version, false
			x.Apart = Span{r.opened, system.Later(time.Now(), system.Later(x.Apart.To, old.Apart.To).Add(1))}
		case x.ID == r.self && x.replaces(old): // it was lost
			now.Version = x.Version + 1
		case x.replaces(old) || !known:
			now = x
		}
		now.Apart = apartAfter(now, old, x)
		back := !now.Apart.To.Equal(old.Apart.To) || !old.Lost.IsZero()
		if back && !now.IsGone() {
			r.epoch++
		}
		if !known || now.replaces(old) || !now.Apart.To.Equal(old.Apart.To) {
			r.set(now)
		}
	}
}

// apartAfter returns when a member was last apart, if two records of it are merged into one.
func apartAfter(merged, a, b Record) Span {
	last := a.Apart
	if b.Apart.To.After(last.To) {
		last = b.Apart
	}
	for _, lost := range []time.Time{a.Lost, b.Lost} {
		if merged.Lost.IsZero() && !lost.IsZero() && !lost.Equal(last.From) {
			if lost.After(last.From) && lost.Before(last.To) { // another member has noticed the same absence earlier
				lost = last.From
			}
			return Span{lost, system.Later(time.Now(), last.To.Add(1))} // whichever clock made the last one
		}
	}
	return last
}

func (r Record) hasExpired() bool {
	return r.IsGone() && time.Since(r.Left) > goneTTL && time.Since(r.Lost) > goneTTL
}

// set stores a record. r.mu is held.
func (r *Roster) set(x Record) {
	old, known := r.records[x.ID]
	allPlaced := r.earlier == 0
	if known {
		r.toggleChecksums(old)
		r.earlier -= old.countsAsEarlier()
	}
	if r.earlier += x.countsAsEarlier(); allPlaced != (r.earlier == 0) {
		r.epoch++
	}
	if !known || old.IsGone() != x.IsGone() || old.Full != x.Full || old.Restored != x.Restored || old.Votes != x.Votes {
		r.presence++
	}
	r.records[x.ID] = x
	r.toggleChecksums(x)
	r.changes++
	r.absent = nil
	if x.IsGone() {
		delete(r.missing, x.ID)
	} else if other, known := r.answering[x.Name]; known && other != x.ID {
		r.silent(x.Name, other)
	}
}

func (r Record) countsAsEarlier() int {
	if r.Protocol < Protocol && !r.IsGone() {
		return 1
	}
	return 0
}

// ForgetGone forgets the members that are gone for long.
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

func (r Record) goneSince() time.Time {
	if r.Lost.IsZero() {
		return r.Left
	}
	return r.Lost
}
