package bytediff

import (
	"context"
	"encoding/binary"
	"math/bits"
)

// Differ describes the pieces of a file in order. How it searches is not part of the format.
type Differ struct {
	Copies []Copy // of the last piece

	old *Pages
	// anchors has positions of the old file by the hash of their anchorSize bytes: some more bits of the hash, and the position divided by
	// spacing.
	anchors []uint32
	spacing int64

	piece     []byte
	pos       int64 // of the piece
	done      int   // bytes of the piece that are described
	shift     int64 // of the last copy
	mainShift int64 // of the last long one
}

const (
	anchorSize = minCopy
	maxAnchors = 8 << 20 // 32 MiB
	numberBits = 24      // of an anchor's position

	// A copy at a new shift costs about four bytes, so one that continues an earlier shift counts as this much longer.
	knownShiftBonus = 16
	// minScore is the length below which a copy is not worth its description.
	minScore = 32
	// longCopy is the length from which a copy is probably no coincidence, and goodCopy that from which no better one is looked for.
	longCopy, goodCopy = 1024, 4096
	// A copy continues across up to maxChanged changed bytes, while it has credit: equal bytes earn it, and changed ones cost it.
	maxChanged, maxCredit = 24, 96
)

// NewDiffer reads an old file.
func NewDiffer(ctx context.Context, old *Pages) (*Differ, error) {
	d := &Differ{old: old, spacing: anchorSize}
	for old.size/d.spacing > maxAnchors {
		d.spacing *= 2
	}
	d.anchors = make([]uint32, min(2*old.size/d.spacing+1, maxAnchors))
	for pos := int64(0); pos < old.size; pos += d.spacing {
		if b := old.From(pos); len(b) >= anchorSize {
			slot, check := d.slot(b)
			*slot = check<<numberBits | uint32(pos/d.spacing)
		}
		if pos%(1<<20) == 0 && ctx.Err() != nil {
			return nil, ctx.Err()
		}
	}
	return d, old.Err
}

// slot returns the entry of anchors for the first bytes of b, and the bits that it has above the position.
func (d *Differ) slot(b []byte) (entry *uint32, check uint32) {
	hash := (binary.LittleEndian.Uint64(b)*0x9e3779b97f4a7c15 ^ binary.LittleEndian.Uint64(b[8:])) * 0xd6e8feb86659fd93
	i, rest := bits.Mul64(hash, uint64(len(d.anchors)))
	return &d.anchors[i], max(1, uint32(rest>>(32+numberBits)))
}

// candidate is a place where a copy could begin.
type candidate struct {
	start, score int
	shift        int64
}

// Describe appends the description of the next piece to streams.
func (d *Differ) Describe(s *Streams, piece []byte) error {
	d.piece, d.done, d.Copies = piece, 0, d.Copies[:0]
	for at := 0; at+anchorSize <= len(piece); {
		switch c := d.search(at); {
		case c.score == 0:
			at++
		case c.score < minScore:
			at += anchorSize
		default:
			d.appendNew(s, c.start)
			d.appendCopy(s, c.shift)
			at = d.done
		}
	}
	if d.done < len(piece) {
		d.appendNew(s, len(piece))
	}
	d.pos += int64(len(piece))
	return d.old.Err
}

// search returns the best copy that covers a place, or one a little later. Its score is 0 if nothing matches at that place.
func (d *Differ) search(at int) (best candidate) {
	d.try(&best, at, d.shift, knownShiftBonus)
	if d.mainShift != d.shift {
		d.try(&best, at, d.mainShift, knownShiftBonus)
	}
	for i := at; i < at+2*anchorSize && i+anchorSize <= len(d.piece) && (i == at || best.score > 0 && best.score < goodCopy); i++ {
		if slot, check := d.slot(d.piece[i:]); *slot>>numberBits == check {
			d.try(&best, i, int64(*slot&(1<<numberBits-1))*d.spacing-d.pos-int64(i), 0)
		}
	}
	return best
}

func (d *Differ) try(best *candidate, at int, shift int64, bonus int) {
	n := d.common(at, shift, len(d.piece))
	if n < minCopy {
		return
	}
	for at > d.done && d.old.At(d.pos+int64(at-1)+shift) == int(d.piece[at-1]) {
		at, n = at-1, n+1
	}
	if n+bonus > best.score {
		*best = candidate{at, n + bonus, shift}
	}
}

// common returns how many bytes from a place on are equal to the old ones at a shift, up to a limit.
func (d *Differ) common(at int, shift int64, limit int) int {
	if at >= len(d.piece) {
		return 0
	}
	return d.old.common(d.pos+int64(at)+shift, d.piece[at:min(len(d.piece), at+limit)])
}

func (d *Differ) appendNew(s *Streams, end int) {
	s[sSteps] = binary.AppendUvarint(s[sSteps], uint64(end-d.done))
	s[sNew], d.done = append(s[sNew], d.piece[d.done:end]...), end
}

// appendCopy describes the longest copy at a shift.
func (d *Differ) appendCopy(s *Streams, shift int64) {
	s[sSteps] = binary.AppendVarint(s[sSteps], shift-d.shift)
	start := d.done
	d.shift = shift
	for credit, changed := 0, 1; changed > 0; {
		equal := d.common(d.done, shift, len(d.piece))
		d.done += equal
		changed = d.changedBytes()
		if credit = min(credit+equal, maxCredit) - 4 - 2*changed; credit < 0 {
			changed = 0
		}
		s[sEqual], s[sChanged] = binary.AppendUvarint(s[sEqual], uint64(equal)), binary.AppendUvarint(s[sChanged], uint64(changed))
		for range changed {
			s[sChanges] = append(s[sChanges], d.piece[d.done]-byte(d.old.At(d.pos+int64(d.done)+shift)))
			d.done++
		}
	}
	d.Copies = append(d.Copies, Copy{d.pos + int64(start), d.pos + int64(d.done), shift})
	if d.done-start > longCopy {
		d.mainShift = shift
	}
}

// changedBytes returns after how many bytes the current copy matches again, or 0 if it does not. A longer gap needs more evidence.
func (d *Differ) changedBytes() int {
	for n := 1; n <= maxChanged; n++ {
		if evidence := 4 + n/2; d.common(d.done+n, d.shift, evidence) == evidence {
			return n
		}
	}
	return 0
}
