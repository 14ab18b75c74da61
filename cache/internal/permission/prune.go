package permission

import (
	"errors"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/keyed"
)

// Anybody can cause denials, so those that end no known grant have limits of their own and displace nothing else. They are kept at all
// because a partitioned member may have the grant.
type class int

const (
	granted       class = iota // grants, and the denials that have ended them
	deniedKnown                // other denials of something that somebody was granted
	deniedUnknown              // the rest
)

var limits = [...]int{granted: 80_000, deniedKnown: 10_000, deniedUnknown: 10_000}

// IsOverfull reports whether Prune is due because of the number of records.
func (s *Store) IsOverfull() bool {
	const slack = 10_000
	return s.Shared.Len() > limits[granted]+limits[deniedKnown]+limits[deniedUnknown]+slack
}

// Prune deletes expired records, and the oldest ones beyond the limits, from memory and disk.
func (s *Store) Prune(isExpired func(registry string, at time.Time) bool) error {
	s.pruning.Lock()
	defer s.pruning.Unlock()
	all := s.all()
	slices.SortFunc(all, func(a, b Record) int { return b.latest().Compare(a.latest()) })
	var counts [len(limits)]int
	var gone []Record
	for _, r := range all {
		if isExpired(r.Registry, s.renewed(r)) {
			gone = append(gone, r)
			continue
		}
		class := s.classOf(r)
		counts[class]++
		if counts[class] > limits[class] {
			gone = append(gone, r)
		}
	}
	return s.forget(gone)
}

// renewed returns the time from which a record ages. A tag lasts as long as the permission for its repository.
func (s *Store) renewed(r Record) time.Time {
	if s.latest(r, r.Who).Target != nil {
		r = r.Merge(s.latest(Record{Registry: r.Registry, Repo: r.Repo}, r.Who))
	}
	return r.latest()
}

func (s *Store) classOf(r Record) class {
	if !s.latest(r, r.Who).Allowed.IsZero() {
		return granted
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	switch {
	case !s.index.answers[r.subject()].isGranted:
		return deniedUnknown
	case r.Who == Everyone:
		return granted
	}
	return deniedKnown
}

// forget deletes records, except those that have changed meanwhile.
func (s *Store) forget(records []Record) (err error) {
	if len(records) == 0 {
		return nil
	}
	for _, list := range []*keyed.List[Record]{s.Local, s.Shared} { // grants before the denials that end them
		if list.Len() == 0 {
			continue
		}
		for _, r := range records {
			list.ForgetIf(r.Key(), func(now Record) bool { return !now.latest().After(r.latest()) })
		}
		err = errors.Join(err, list.Rewrite())
	}
	s.rebuildIndex()
	return err
}

func (s *Store) rebuildIndex() {
	s.mu.Lock()
	s.next = newIndex()
	s.mu.Unlock()
	s.addToIndex(s.all())
	s.mu.Lock()
	defer s.mu.Unlock()
	s.index = s.next
	s.next = nil
}
