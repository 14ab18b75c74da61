package roster

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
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

// migrate converts a file with records from before 1.0.0. Such members moved repositories without recording placements, so until each
// member has checked its own again, any of them may have any repository.
func (doc document) migrate() {
	hasUnrecordedMoves := slices.ContainsFunc(doc.Members, func(x Record) bool { return x.Protocol < protocol && !x.IsGone() })
	for i := range doc.Members {
		x := &doc.Members[i]
		x.Protocol, x.Placed = protocol, x.Placed && !hasUnrecordedMoves
	}
}

// Open reads the roster of a member, and reports whether there was one. If the file is missing, unreadable or another member's, this is a
// new member, whose record starts as first returns it. The roster is usable even with an error.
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
	doc.migrate()
	for _, x := range doc.Members {
		r.set(x)
	}
	own, known := r.records[r.self]
	if !known {
		own = first()
	}
	own.ID, own.Addr, own.Protocol = r.self, addr, protocol
	own.Version++
	if !own.Left.IsZero() { // it gave up its vote when it left
		own.Left, own.Votes = time.Time{}, false
	}
	r.set(own)
	return r, b != nil, err
}

// Save returns when all changes so far are durable.
func (r *Roster) Save() error {
	r.saving <- struct{}{}
	defer func() { <-r.saving }()
	if r.file == nil || !r.isDirty.Swap(false) {
		return nil
	}
	b, err := json.MarshalIndent(document{r.self, r.Records()}, "", " ")
	if err = errors.Join(err, r.file.WriteMembers(b)); err != nil {
		r.isDirty.Store(true)
		return fmt.Errorf("cannot store the list of members: %w", err)
	}
	return nil
}
