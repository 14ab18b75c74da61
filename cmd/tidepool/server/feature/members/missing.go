package members

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cluster"
)

// lostMember is a member with one data directory, as it was when it went missing. The entry does not count any more once it was back.
type lostMember struct {
	Name    string `json:"name"`
	Disk    string `json:"disk"`
	Version uint64 `json:"version"`
}

// applyLost has the claims follow the list.
func (s *service) applyLost() {
	for _, x := range s.lost.All() {
		if !x.Undone {
			s.Cluster.Claims.Lose(x.Value.Name, x.Value.Disk, x.Value.Version)
			s.Cluster.DeclareLost(x.Value.Name, x.At)
		}
	}
}

func lostKey(x cluster.MissingMember) string { return x.Name + "/" + x.Disk }

// lose has all members go on without a missing one. Those that have not confirmed it hear of it later.
func (s *service) lose(ctx context.Context, name string) (doc Ring, err error) {
	if s.Cluster == nil {
		return doc, errNoCluster
	}
	s.Cluster.Claims.Refresh(ctx) // it may have died a moment ago
	status, _ := s.Cluster.Claims.Status()
	lost := slices.DeleteFunc(append(status.Missing, s.Cluster.Claims.LostKeepers()...), func(x cluster.MissingMember) bool { return x.Name != name })
	if len(lost) == 0 && slices.Contains(s.Cluster.Down(), name) {
		lost = []cluster.MissingMember{{Name: name}} // no pushed image waits for it, but the views still report it
	}
	if len(lost) == 0 {
		return doc, fmt.Errorf("nothing is waiting for a member %q: it is responding, has left cleanly or is already lost; "+
			"tidepool ring shows who is missing", name)
	}
	var silent []string
	for _, x := range lost {
		silent, err = s.lost.Set(ctx, lostKey(x), lostMember{x.Name, x.Disk, x.Version})
		s.applyLost() // it counts even if it is not saved
		if err != nil {
			return doc, err
		}
	}
	doc, err = s.ring(ctx, "")
	doc.Silent = slices.DeleteFunc(silent, func(other string) bool { return other == name })
	return doc, err
}

// PushStatus says whether pushed images have their copies, and what waits for missing members.
type PushStatus struct {
	Replicas  int             `json:"replicas"`           // how many members keep a pushed image
	Least     int             `json:"least_copies"`       // the fewest replicas that an image of this member is known to have
	Degraded  int             `json:"degraded,omitempty"` // repositories of this member with fewer replicas than they could have
	Refused   string          `json:"refused,omitempty"`  // why pushes, deletions and pulls by a tag that may have moved are refused
	Missing   []MissingMember `json:"missing,omitempty"`
	Lost      []LostStatus    `json:"lost,omitempty"`      // members that may have had all replicas of an image
	Conflicts []Conflict      `json:"conflicts,omitempty"` // the latest first
}

// MissingMember is one that does not answer and has not left in good order.
type MissingMember struct {
	Name     string    `json:"name"`
	Since    time.Time `json:"since"`
	Until    time.Time `json:"until"`              // when it counts as lost
	Replaced bool      `json:"replaced,omitempty"` // a member of its name runs, with another data directory
}

// Conflict is a tag to which members pushed different images while they were lost to each other.
type Conflict = cluster.TagConflict

// pushStatus returns nil if nothing can have been pushed to the cluster.
func (s *service) pushStatus() *PushStatus {
	c, ok := s.Cluster.Claims.Status()
	if !ok {
		return nil
	}
	p := &PushStatus{Replicas: c.Copies, Least: c.Least, Degraded: c.Degraded, Conflicts: c.Conflicts}
	if c.Blocked != nil {
		p.Refused = c.Blocked.Error()
	}
	for _, x := range c.Missing {
		p.Missing = append(p.Missing, MissingMember{x.Name, x.Since.UTC(), x.Until.UTC(), x.Replaced})
	}
	return p
}

// Err returns what an operator should know of; nil: nothing.
func (s *PushStatus) Err() error {
	switch {
	case s.Refused != "":
		return errors.New("pushes, deletions and pulls by a tag that may have moved are rejected: " + s.Refused)
	case s.Degraded > 0:
		return fmt.Errorf("%d repositories have too few replicas, some only %d of %d; if that lasts, look for a full disk in the log",
			s.Degraded, s.Least, s.Replicas)
	case len(s.Missing) > 0:
		return fmt.Errorf("pushes continue without the member %s; if it will not come back: tidepool ring --lost %[1]s", s.Missing[0].Name)
	}
	return nil
}
