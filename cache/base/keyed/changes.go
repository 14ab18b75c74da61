package keyed

import "iter"

// This file has what two copies of a list need to find their difference without sending entries.

// Changes yields the entries that have changed after a change, the oldest first, each with its own change and checksum. The list is
// locked meanwhile, so the loop must be short and must not use it.
func (l *list[E]) Changes(after uint64) iter.Seq2[E, Version] {
	return func(yield func(E, Version) bool) {
		l.mu.RLock()
		defer l.mu.RUnlock()
		first := l.ring.newer
		if first.change <= after {
			for first = &l.ring; first.older.change > after; {
				first = first.older
			}
		}
		for at := first; at != &l.ring; at = at.newer {
			if !yield(at.entry, Version{at.change, at.sum}) {
				return
			}
		}
	}
}

// Unseen returns the checksums, as Changes yields them, of the entries that the list neither has nor has recently forgotten. Copies that
// forget at different times would otherwise hand the same entry back and forth.
func (l *list[E]) Unseen(sums []uint64) (unseen []uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.sums == nil {
		l.sums = make(map[uint64]bool, len(l.byKey))
		for _, at := range l.byKey {
			l.sums[at.sum] = true
		}
	}
	for _, sum := range sums {
		if !l.sums[sum] && !l.forgotten.has(sum) {
			unseen = append(unseen, sum)
		}
	}
	return unseen
}

// recentSums is a set that keeps at least its last generationSize checksums, in about a megabyte.
type recentSums struct{ current, previous map[uint64]bool }

const generationSize = 25_000

func (s *recentSums) has(sum uint64) bool { return s.current[sum] || s.previous[sum] }

func (s *recentSums) add(sum uint64) {
	if s.current == nil || len(s.current) >= generationSize {
		s.previous = s.current
		s.current = map[uint64]bool{}
	}
	s.current[sum] = true
}
