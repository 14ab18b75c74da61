package roster

import "time"

// ID identifies a member together with its data directory. The same name with an empty directory is another member, because it has none
// of the first one's images.
type ID struct {
	Name string `json:"name"`
	Disk string `json:"disk"`
}

// Record describes a member. The member itself writes all fields but Lost and Apart, which the others may set too.
type Record struct {
	ID
	Version uint64 `json:"version"` // increases with each change that the member makes; see also generationSize
	Addr    string `json:"addr"`
	// Copies is the lowest replica count among its entries. With 2, for example, the others have all of them while only this member
	// is missing, but may lack some if a second one is missing too.
	Copies int `json:"copies"`
	// Protocol is always 1, except in the files that migrate converts. It tells those from later ones.
	Protocol int `json:"protocol,omitempty"`
	// Placed means that the keepers of all its repositories are recorded. Otherwise the member may have any repository.
	Placed bool `json:"placed,omitempty"`
	Full   bool `json:"full,omitempty"` // its disk has no room
	// Restored is the Version at which it last found that its data directory was an old snapshot.
	Restored uint64 `json:"restored,omitempty"`
	// Votes means that it counts towards a majority. A new member does so only after it has met a majority of the others, or else
	// new members could give both sides of a partition one.
	Votes bool      `json:"votes,omitempty"`
	Left  time.Time `json:"left,omitzero"` // when it left, after handing over all its images
	Lost  time.Time `json:"lost,omitzero"` // when it went missing, if the others have stopped waiting for it
	// Apart is the last period in which it and the others may have taken pushes without knowing of each other's.
	Apart     Span       `json:"apart,omitzero"`
	Conflicts []Conflict `json:"conflicts,omitempty"` // those that it has resolved
}

const protocol = 1

// IsGone reports whether the member has left or is lost, so that nobody waits for it.
func (r Record) IsGone() bool { return !r.Left.IsZero() || r.isLost() }

func (r Record) isLost() bool { return !r.Lost.IsZero() }

func (r Record) goneSince() time.Time {
	if r.isLost() {
		return r.Lost
	}
	return r.Left
}

func (r Record) hasExpired() bool {
	return r.IsGone() && time.Since(r.Left) > goneTTL && time.Since(r.Lost) > goneTTL
}

// replaces reports whether r is newer than another record of the same member. Losing a member does not change its version, so "lost at
// version 7" replaces version 7, and the member refutes that with version 8.
func (r Record) replaces(other Record) bool {
	if r.Version != other.Version {
		return r.Version > other.Version
	}
	return r.isLost() && !other.isLost()
}

// generationSize divides versions into generations. A member starts a new generation soon after it has stored entries. If the others know a
// later generation than the member itself, it has lost entries: its data directory was restored from a snapshot.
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
