package predict

import (
	"encoding/binary"

	"github.com/tidepool-oci/tidepool/cache/internal/delta/bytediff"
)

const (
	// minWindow is how far back a match may reach, even if the frames declare less.
	minWindow = 4 << 20
	// slack is the room for new content. When it is used up, the content is moved to the start of the buffer.
	slack = 4 << 20

	// An offset is ranked among the last maxSteps places that begin with the same rankedLength bytes, within chainSize bytes.
	rankedLength, maxSteps, chainSize = 5, 64, 4 << 20
	hashBits                          = 18
)

// history is the recent content of the new layer.
type history struct {
	content []byte
	base    int64 // the position of content[0]
	horizon int64 // no match begins before it
	work    int64 // bytes that were compared

	// A hash chain through all positions before chained. They are stored modulo 2³².
	heads, chain []uint32
	chained      int64
}

// Room returns the buffer of the new content, with room for n more bytes. Append to it, and pass it to Appended.
func (m *Model) Room(n int) []byte {
	const overread = 8 // for hashOf
	if len(m.content)+n+overread <= cap(m.content) {
		return m.content
	}
	kept := m.content[m.horizon-m.base:]
	if size := len(kept) + n + overread; size > cap(m.content) || cap(m.content) < m.window+slack {
		m.content = make([]byte, max(size, min(4*size, m.window+slack)))
	}
	m.content, m.base = append(m.content[:0], kept...), m.horizon
	return m.content
}

// Appended takes the buffer back, and the copies that the added content was made of. They must stay unchanged until it is coded.
func (m *Model) Appended(data []byte, copies []bytediff.Copy) {
	m.content, m.copies, m.unmapped = data, copies, copies
}

// longest returns the length of the longest match at a position with an offset that ends at end or before.
func (h *history) longest(pos int64, offset uint32, end int64) uint32 {
	if offset == 0 || int64(offset) > pos-h.horizon {
		return 0
	}
	n := bytediff.CommonPrefix(h.content[pos-h.base:end-h.base], h.content[pos-h.base-int64(offset):])
	h.work += int64(n)
	return uint32(n)
}

func (h *history) hashOf(pos int64) uint32 {
	i := pos - h.base
	return uint32(binary.LittleEndian.Uint64(h.content[i:i+8]) << (64 - 8*rankedLength) * 0x9e3779b97f4a7c15 >> (64 - hashBits))
}

// extendChain adds the positions before pos, which must be followed by rankedLength bytes.
func (h *history) extendChain(pos int64) {
	if h.chain == nil {
		h.heads, h.chain = make([]uint32, 1<<hashBits), make([]uint32, chainSize)
	}
	for h.chained = max(h.chained, pos-chainSize, h.horizon); h.chained < pos; h.chained++ {
		head := &h.heads[h.hashOf(h.chained)]
		h.chain[h.chained&(chainSize-1)], *head = *head, uint32(h.chained)
	}
}

// eachOffset calls fn with the offsets at which some bytes have occurred before, the nearest first, until it returns false.
func (h *history) eachOffset(pos int64, length uint32, fn func(offset uint32) bool) {
	h.extendChain(pos)
	earlier, last := h.heads[h.hashOf(pos)], uint32(0)
	for range maxSteps {
		offset := uint32(pos) - earlier
		if offset <= last || offset >= chainSize {
			return
		}
		if h.longest(pos, offset, pos+int64(length)) == length && !fn(offset) {
			return
		}
		earlier, last = h.chain[earlier&(chainSize-1)], offset
	}
}
