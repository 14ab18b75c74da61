// Package missing tells operators which members pushed images wait for, and takes their word that one is lost.
package missing

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cluster"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/shared"
)

// Members has what operators have said of missing members.
type Members struct {
	claims *cluster.Claims
	lost   shared.Statements[lostMember]
}

// lostMember is a member with one data directory, as it was when it went missing. The entry does not count any more once it was back.
type lostMember struct {
	Name    string `json:"name"`
	Disk    string `json:"disk"`
	Version uint64 `json:"version"`
}

// Open reads the list of lost members in a data directory, and shares it with the other members.
func Open(claims *cluster.Claims, lists *shared.Lists, dir string, now func() time.Time) *Members {
	return &Members{claims, shared.OpenStatements(lists, dir, now, shared.Options[shared.Statement[lostMember]]{Name: "lost"})}
}

// Run has the claims follow the list, until ctx ends.
func (m *Members) Run(ctx context.Context) {
	for ctx.Err() == nil {
		changed := m.lost.Changed()
		m.apply()
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

func (m *Members) apply() {
	for _, x := range m.lost.Values() {
		m.claims.Lose(x.Name, x.Disk, x.Version)
	}
}

// Lose has all members go on without a missing one. It returns those that have not confirmed it; they hear of it later.
func (m *Members) Lose(ctx context.Context, name string) (silent []string, err error) {
	m.claims.Refresh(ctx) // it may have died a moment ago
	status, _ := m.claims.Status()
	lost := slices.DeleteFunc(status.Missing, func(x cluster.MissingMember) bool { return x.Name != name })
	if len(lost) == 0 {
		return nil, fmt.Errorf("nothing waits for a member %q: it answers, has left in good order or is lost already; "+
			"tidepool ring shows who is missing", name)
	}
	defer m.apply()
	for _, x := range lost {
		if silent, err = m.lost.Set(ctx, x.Name+"/"+x.Disk, lostMember{x.Name, x.Disk, x.Version}); err != nil {
			return nil, err
		}
	}
	return slices.DeleteFunc(silent, func(other string) bool { return other == name }), nil
}

// Status says whether pushed images have their copies, and what waits for missing members.
type Status struct {
	Replicas  int        `json:"replicas"`          // how many members keep a pushed image
	Least     int        `json:"least_copies"`      // some images of this member may have only so many copies
	Upgrading bool       `json:"upgrading"`         // members of an earlier version run, so repositories are not claimed
	Refused   string     `json:"refused,omitempty"` // why pushes, deletions and pulls by a tag that may have moved are refused
	Missing   []Member   `json:"missing,omitempty"`
	Conflicts []Conflict `json:"conflicts,omitempty"` // the latest first
}

// Member is one that does not answer and has not left in good order.
type Member struct {
	Name     string    `json:"name"`
	Since    time.Time `json:"since"`
	Until    time.Time `json:"until"`              // when it counts as lost
	Replaced bool      `json:"replaced,omitempty"` // a member of its name runs, with another data directory
}

// Conflict is a tag to which members pushed different images while they were lost to each other.
type Conflict = cluster.TagConflict

// Status returns nil if nothing can have been pushed to the cluster.
func (m *Members) Status() *Status {
	if m == nil {
		return nil
	}
	c, ok := m.claims.Status()
	if !ok {
		return nil
	}
	s := &Status{Replicas: c.Copies, Least: c.Least, Upgrading: c.Older, Conflicts: c.Conflicts}
	if c.Blocked != nil {
		s.Refused = c.Blocked.Error()
	}
	for _, x := range c.Missing {
		s.Missing = append(s.Missing, Member{x.Name, x.Since.UTC(), x.Until.UTC(), x.Replaced})
	}
	return s
}

// Err returns what an operator should know of; nil: nothing.
func (s *Status) Err() error {
	switch {
	case s == nil:
		return nil
	case s.Refused != "":
		return errors.New("pushes, deletions and pulls by a tag that may have moved are refused: " + s.Refused)
	case len(s.Missing) > 0:
		return fmt.Errorf("pushes go on without the member %s; if it will not come back: tidepool ring --lost %[1]s", s.Missing[0].Name)
	}
	return nil
}
