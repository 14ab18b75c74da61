// Package predict codes the sequences of a new zstd layer, given its content and the old layers.
//
// Where content was copied from an old layer, the encoder has mostly chosen the same matches as there. So each sequence is guessed from
// the old one at the same content, and an arithmetic coder records whether the guess was right. An offset that was not guessed is coded as
// "the nth last place with these bytes".
//
// Every constant and every decision in this package is part of delta format 2, which all later versions must read. The files in
// ../testdata notice a change.
package predict

import (
	"cmp"
	"errors"
	"slices"

	"github.com/tidepool-oci/tidepool/cache/internal/delta/bytediff"
	"github.com/tidepool-oci/tidepool/cache/internal/delta/zblock"
)

// ErrInvalid means that the sequences do not fit the content, or would take unreasonably long to code.
var ErrInvalid = errors.New("the sequences do not fit the content")

// maxWork limits the bytes that are compared for each byte of content. Real layers need less than ten.
const maxWork = 500

// Old is the unpacked old layers.
type Old struct {
	Content   *bytediff.Pages
	Sequences *Sequences
}

// Model encodes or decodes the blocks of one layer, in order.
type Model struct {
	history
	coder
	old    Old
	pos    int64 // of the next block
	window int

	copies   []bytediff.Copy // from the one that covers the current position on
	unmapped []bytediff.Copy // those that are not completely in shifts
	mapped   int64           // the position up to which they are
	shifts   []uint32

	repeats zblock.Repeats
	hits    uint32 // a bit for each recent guess
	probabilities
}

// probabilities are what the coder has learned, by context.
type probabilities struct {
	isHit, isSameStart [64]probability
	isCandidate        [5][8]probability
	isLongest          [2][4]probability
	isCutShort         [4]probability
	isRepeat           [3][3][4]probability
	isRanked           [4]probability

	literals, lengths, ranks, offsets [4]distribution
	shortfall                         distribution
}

// New returns a Model. Call Encode or Decode before the first block.
func New(old Old) *Model {
	return &Model{old: old, window: minWindow, shifts: make([]uint32, shiftSlots)}
}

// Encode begins a run of coded blocks in buffer.
func (m *Model) Encode(buffer []byte) { m.coder = newEncoder(buffer) }

// Encoded returns the size of the run so far.
func (m *Model) Encoded() int { return len(m.data) }

// Finish ends the run, and returns it.
func (m *Model) Finish() []byte { return m.finish() }

// Decode begins to read a run.
func (m *Model) Decode(run []byte) { m.coder = newDecoder(run) }

// Unused returns how much of the content belongs to no block yet.
func (m *Model) Unused() int { return int(m.base + int64(len(m.content)) - m.pos) }

// Block encodes the sequences of the next block, or decodes into them. It returns the block's content.
func (m *Model) Block(b zblock.Block) ([]byte, error) {
	if b.IsHeader {
		m.repeats, m.window = zblock.InitialRepeats, max(m.window, b.Window)
	}
	if b.Size > m.Unused() {
		return nil, ErrInvalid
	}
	start, end := m.pos, m.pos+int64(b.Size)
	m.horizon = max(m.horizon, start-int64(m.window))
	for i := range b.Sequences {
		if !m.sequence(&b.Sequences[i], start, end, i < 3) || m.work > maxWork*end {
			return nil, cmp.Or(m.old.Content.Err, m.old.Sequences.err, ErrInvalid)
		}
	}
	m.pos = end
	return m.content[start-m.base : end-m.base], cmp.Or(m.old.Content.Err, m.old.Sequences.err)
}

// sequence codes the sequence after m.pos, in the block from start to end. It reports whether that is a match inside the block.
func (m *Model) sequence(s *zblock.Sequence, start, end int64, isEarly bool) bool {
	m.advance(m.pos)
	g := m.guess(m.pos, end)
	at := start + int64(s.Start)
	context := m.hits&15 | flag(g.start-m.pos > 8)<<4 | flag(g.length > 7)<<5
	isHit := g.length > 0 && m.bit(&m.isHit[context], at == g.start && s.Offset == g.offset)
	switch {
	case isHit, g.length > 0 && m.bit(&m.isSameStart[context], at == g.start):
		at = g.start
	default:
		at = m.pos + int64(m.number(&m.literals[flag(g.start == m.pos)|flag(m.hits&7 == 0)<<1], uint32(at-m.pos)))
	}
	if at+zblock.MinMatch > end {
		return false
	}
	s.Start = uint32(at - start)
	switch {
	case isHit:
		s.Offset = g.offset
		m.length(s, g.longest, g.length, true)
	case m.candidate(s, g, at, end):
		longest := m.longest(at, s.Offset, end)
		m.length(s, longest, longest, false)
	default:
		m.unguessed(s, g, at, end)
	}
	if s.Length < zblock.MinMatch || at+int64(s.Length) > end || s.Offset == 0 || s.Offset > zblock.MaxWindow {
		return false
	}
	m.repeatCode(s, at == m.pos, flag(isHit)+flag(isHit && g.isRepeat), isEarly)
	m.hits, m.pos = m.hits<<1|flag(isHit), at+int64(s.Length)
	return true
}

// length codes the length of a match whose offset is known. Nearly always it is as long as possible.
func (m *Model) length(s *zblock.Sequence, longest, guessed uint32, isHit bool) {
	switch {
	case guessed < longest && m.bit(&m.isCutShort[m.hits&3], s.Length == guessed):
		s.Length = guessed
	case m.bit(&m.isLongest[flag(isHit)][m.hits&3], s.Length == longest):
		s.Length = longest
	default:
		s.Length = longest - m.number(&m.shortfall, longest-s.Length)
	}
}

// lengthClass is a context for the length of a match.
func lengthClass(n uint32) uint32 { return flag(n > 4) + flag(n > 7) + flag(n > 15) }

// candidate codes the offset if it is one of a few likely ones, and reports whether it is.
func (m *Model) candidate(s *zblock.Sequence, g guess, at, end int64) bool {
	all := [...]uint32{m.coveringOffset(at, end), g.offset, m.repeats[0], m.repeats[1], m.repeats[2]}
	for i, offset := range all {
		n := m.longest(at, offset, min(end, at+16))
		if n < zblock.MinMatch || slices.Contains(all[:i], offset) || at == g.start && offset == g.offset {
			continue
		}
		if m.bit(&m.isCandidate[i][lengthClass(n)|flag(at == m.pos)<<2], s.Offset == offset) {
			s.Offset = offset
			return true
		}
	}
	return false
}

// unguessed codes the length, and then the offset by its rank if it has one.
func (m *Model) unguessed(s *zblock.Sequence, g guess, at, end int64) {
	s.Length = zblock.MinMatch + m.number(&m.lengths[flag(at == m.pos)|flag(at == g.start)<<1], s.Length-zblock.MinMatch)
	class, mayRank := lengthClass(s.Length), s.Length >= rankedLength && at+int64(s.Length) <= end
	rank, isRanked := uint32(0), false
	if mayRank && !m.isDecoding {
		m.eachOffset(at, s.Length, func(offset uint32) bool {
			isRanked = offset == s.Offset
			rank += flag(!isRanked)
			return offset < s.Offset
		})
	} else if mayRank {
		m.extendChain(at) // as the encoder has
	}
	if !mayRank || !m.bit(&m.isRanked[class], isRanked) {
		s.Offset = m.number(&m.offsets[class], s.Offset)
		return
	}
	rank = m.number(&m.ranks[class], rank)
	if m.isDecoding {
		m.eachOffset(at, s.Length, func(offset uint32) bool {
			s.Offset, rank = offset, rank-1
			return rank != ^uint32(0)
		})
	}
}

// repeatCode codes which repeat code represents the offset, because an encoder need not use one where it could.
func (m *Model) repeatCode(s *zblock.Sequence, noLiterals bool, guessContext uint32, isEarly bool) {
	used := s.Repeat
	s.Repeat = 0
	for code := uint8(1); code <= 3 && s.Repeat == 0; code++ {
		p := &m.isRepeat[code-1][guessContext][flag(noLiterals)|flag(isEarly)<<1]
		if m.repeats.Offset(code, noLiterals) == s.Offset && m.bit(p, used == code) {
			s.Repeat = code
		}
	}
	m.repeats.Use(*s, noLiterals)
}
