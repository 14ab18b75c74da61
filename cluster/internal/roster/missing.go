package roster

import (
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
		r.presence++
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
			r.presence++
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

// Presence returns a number that is greater whenever members have come or gone, or can take more or less than before.
func (r *Roster) Presence() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.presence
}

// HasMissing reports whether any member is missing.
func (r *Roster) HasMissing() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.missing) > 0
}

// IsPresent reports whether a keeper's member responds, with the same data directory.
func (r *Roster) IsPresent(k Keeper) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	x, known := r.records[k.ID]
	_, missing := r.missing[k.ID]
	return known && !missing && !x.IsGone() && x.Restored == k.Restored
}

// Answering returns the record of the member that responds under a name, or zero.
func (r *Roster) Answering(name string) Record {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.records[r.answering[name]]
}

// IsFull reports whether the disk of the member that responds under a name takes no more.
func (r *Roster) IsFull(name string) bool { return r.Answering(name).Full }
