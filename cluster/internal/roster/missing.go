package roster

import (
	"slices"
	"time"
)

// Missing is a member that does not answer, and that is waited for.
type Missing struct {
	Record
	Since time.Time
}

// Answered records that a member answers. Others of its name cannot: they had another data directory.
func (r *Roster) Answered(id ID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.answering[id.Name] != id {
		r.answering[id.Name] = id
		r.silent(id.Name, id)
		delete(r.missing, id)
	}
}

// Silent records that the member with a name does not answer.
func (r *Roster) Silent(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if name != r.self.Name {
		delete(r.answering, name)
		r.silent(name, r.self)
	}
}

func (r *Roster) silent(name string, except ID) {
	r.absent = nil
	for id, x := range r.records {
		if _, known := r.missing[id]; !known && id.Name == name && id != except && !x.IsGone() {
			r.missing[id] = time.Now()
		}
	}
}

// IsAbsent reports whether all members with a name are missing or gone. It is false if there are none.
func (r *Roster) IsAbsent(name string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.absent == nil {
		r.absent = map[string]bool{}
		for id, x := range r.records {
			_, missing := r.missing[id]
			others, known := r.absent[id.Name]
			r.absent[id.Name] = (missing || x.IsGone()) && (others || !known)
		}
	}
	return r.absent[name]
}

// HasLeft reports whether the member with a name has left in good order, and none of its name is there again.
func (r *Roster) HasLeft(name string) (left bool) {
	for _, x := range r.Records() {
		if x.Name == name && !x.IsGone() {
			return false
		}
		left = left || x.Name == name && !x.Left.IsZero()
	}
	return left
}

// Missing returns the members that do not answer, sorted by name.
func (r *Roster) Missing() (all []Missing) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.missing) == 0 {
		return nil
	}
	for _, x := range r.sorted() {
		if since, ok := r.missing[x.ID]; ok {
			all = append(all, Missing{x, since})
		}
	}
	return all
}

// Others returns the other members that are not gone, and which of them answer as far as is known.
func (r *Roster) Others() (all []Record, present map[ID]bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	present = map[ID]bool{}
	for id, x := range r.records {
		if id != r.self && !x.IsGone() {
			_, missing := r.missing[id]
			all, present[id] = append(all, x), !missing
		}
	}
	return all, present
}

// Lose has nobody wait for a member any more, unless it has said something since a version of its record. It reports whether that is new.
func (r *Roster) Lose(id ID, version uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	x, known := r.records[id]
	if !known || x.IsGone() || x.Version > version || id == r.self {
		return false
	}
	x.Version, x.Lost = version, r.missing[id]
	if x.Lost.IsZero() {
		x.Lost = time.Now()
	}
	r.set(x)
	return true
}

// Blocking returns the members without which this one and the present ones may not decide about a repository; none: they may.
//
// Each acknowledged entry is at as many members as their records say. So the present ones have all entries if fewer are missing. They
// also need a majority, because they may have to acknowledge entries with fewer copies, and the missing ones might do the same.
func (r *Roster) Blocking(present map[ID]bool) (missing []Missing) {
	r.mu.Lock()
	defer r.mu.Unlock()
	votes, copies, first, hasFirst := 0, len(r.records), "", false
	for id, x := range r.records {
		here := present[id] || id == r.self
		switch {
		case x.IsGone(), here && !x.Votes:
			continue
		case here:
			votes++
		default:
			since, known := r.missing[id]
			if !known {
				since = time.Now()
			}
			missing, copies = append(missing, Missing{x, since}), min(copies, x.Copies)
		}
		if first == "" || id.Name < first {
			first, hasFirst = id.Name, here
		}
	}
	if n := len(missing); n == 0 || n < copies && (votes > n || votes == n && hasFirst) {
		return nil
	}
	slices.SortFunc(missing, func(a, b Missing) int { return a.Since.Compare(b.Since) })
	return missing
}
