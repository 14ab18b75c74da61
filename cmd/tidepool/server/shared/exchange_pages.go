package shared

import "math"

const (
	pageEntries = 1024    // per offer
	pageBytes   = 1 << 20 // of records per message, plus at most one record
	fewRecords  = 32      // are cheaper to receive twice than to wait for
)

// slotCount balances the size of a comparison against the checksums that are offered for each slot that differs. It is a multiple of
// 8, so that the slots fill the bytes of a bit set.
func slotCount(entries int) int { return 8 * (1 + int(math.Sqrt(float64(entries)))) }

// slots divides the entries into n slots by their checksums, and returns the checksum of each slot.
func (l *List[E]) slots(n int) checksums {
	if n == 0 {
		return nil
	}
	slots := make(checksums, n)
	for _, v := range l.Changes(0) {
		slots[v.Sum%uint64(n)] ^= v.Sum
	}
	return slots
}

// equalSlots returns a bit set of the slots that are equal.
func equalSlots(a, b checksums) []byte {
	bits := make([]byte, (len(a)+7)/8)
	for i := range a {
		if a[i] == b[i] {
			bits[i/8] |= 1 << (i % 8)
		}
	}
	return bits
}

// agreed describes the entries that both members had when they compared their lists.
type agreed struct {
	UpTo  uint64 `json:"up_to"` // the last change before the comparison
	Slots []byte `json:"slots"` // see equalSlots
}

func (a agreed) has(change, sum uint64) bool {
	if change > a.UpTo || len(a.Slots) == 0 {
		return false
	}
	slot := sum % uint64(8*len(a.Slots))
	return a.Slots[slot/8]&(1<<(slot%8)) != 0
}

// page is a snapshot of some entries, in the order of their changes.
type page[E any] struct {
	entries []E
	sums    checksums
	last    uint64 // the next page begins after this change
}

// pageAfter returns the next changes to offer.
func (l *List[E]) pageAfter(change uint64, both agreed) page[E] {
	return l.collect(change, pageEntries, func(change, sum uint64) bool { return !both.has(change, sum) })
}

// wantedAfter returns offered entries. One that has changed since is missing, and is offered again later.
func (l *List[E]) wantedAfter(change uint64, want checksums) page[E] {
	if len(want) == 0 {
		return page[E]{}
	}
	wanted := want.set()
	return l.collect(change, len(wanted), func(_, sum uint64) bool { return wanted[sum] })
}

func (l *List[E]) collect(after uint64, limit int, include func(change, sum uint64) bool) page[E] {
	p := page[E]{last: l.Change()}
	for e, v := range l.Changes(after) {
		if !include(v.Change, v.Sum) {
			continue
		}
		p.entries = append(p.entries, e)
		p.sums = append(p.sums, v.Sum)
		if len(p.sums) == limit {
			p.last = v.Change
			break
		}
	}
	return p
}

// picked returns the entries of the page that another member wants.
func (p page[E]) picked(want checksums) (entries []E) {
	wanted := want.set()
	for i, e := range p.entries {
		if wanted[p.sums[i]] {
			entries = append(entries, e)
		}
	}
	return entries
}
