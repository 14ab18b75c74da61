package predict

import "github.com/tidepool-oci/tidepool/cache/internal/delta/bytediff"

const (
	// The shift of the last copy is remembered for each shiftGranule old bytes, in a table that wraps around.
	shiftGranule, shiftSlots = 32, 1 << 20
	// minMappedCopy is the shortest copy for which that is done, and mapAhead how far it is done in advance.
	minMappedCopy, mapAhead = 64, 512
	// A guess looks at so many copies and old sequences.
	maxCopiesTried, maxSequencesTried = 3, 3
)

// guess is the sequence that the old layer suggests. Its length is 0 if there is none.
type guess struct {
	start          int64
	length, offset uint32
	longest        uint32 // that the match could be
	isRepeat       bool
}

// advance drops the copies that end before pos, and records where the old content up to there has moved to.
func (m *Model) advance(pos int64) {
	for len(m.unmapped) > 0 && m.mapped < pos+minMappedCopy {
		c := m.unmapped[0]
		end := min(c.End, pos+mapAhead)
		for at := max(c.Start, m.mapped); at < end && c.End-c.Start >= minMappedCopy; at += shiftGranule {
			*m.shiftOf(at + c.Shift) = uint32(c.Shift)
		}
		m.mapped = max(m.mapped, end)
		if end < c.End {
			break
		}
		m.unmapped = m.unmapped[1:]
	}
	for len(m.copies) > 0 && m.copies[0].End <= pos {
		m.copies = m.copies[1:]
	}
}

func (m *Model) shiftOf(old int64) *uint32 { return &m.shifts[uint64(old)/shiftGranule%shiftSlots] }

func (m *Model) nearCopies() []bytediff.Copy { return m.copies[:min(len(m.copies), maxCopiesTried)] }

// moved returns the offset that an old sequence has at a new position, now that its source may have moved too, and the longest match
// with that.
func (m *Model) moved(old oldSequence, pos, shift, end int64) (offset, longest uint32) {
	offset = old.offset - uint32(shift) + *m.shiftOf(pos + shift - int64(old.offset))
	if longest = m.longest(pos, offset, end); longest >= old.length || offset == old.offset {
		return offset, longest
	}
	if unmoved := m.longest(pos, old.offset, end); unmoved > longest {
		return old.offset, unmoved
	}
	return offset, longest
}

// guess returns the first old sequence after pos that is a match in the new content too.
func (m *Model) guess(pos, end int64) guess {
	tried := 0
	for _, c := range m.nearCopies() {
		for from := max(pos, c.Start) + c.Shift; tried < maxSequencesTried; tried++ {
			old, ok := m.old.Sequences.next(from, min(c.End, end)+c.Shift)
			if !ok {
				break
			}
			start := old.start - c.Shift
			if offset, longest := m.moved(old, start, c.Shift, end); longest >= min(old.length, 4) {
				g := guess{start, longest, offset, longest, old.isRepeat}
				if longest > old.length && m.wasCutShort(old) {
					g.length = old.length
				}
				return g
			}
			from = old.start + 1
		}
	}
	return guess{}
}

// wasCutShort reports whether the encoder chose to end an old match that could have been longer.
func (m *Model) wasCutShort(old oldSequence) bool {
	end := old.start + int64(old.length)
	return !old.isCut && m.old.Content.At(end) == m.old.Content.At(end-int64(old.offset))
}

// coveringOffset returns the offset of the old match that covers a new position, or 0 if there is none.
func (m *Model) coveringOffset(pos, end int64) uint32 {
	for _, c := range m.nearCopies() {
		if pos < c.Start || pos >= c.End {
			continue
		}
		if old, ok := m.old.Sequences.covering(pos + c.Shift); ok {
			old.length -= uint32(pos + c.Shift - old.start)
			offset, _ := m.moved(old, pos, c.Shift, end)
			return offset
		}
	}
	return 0
}
