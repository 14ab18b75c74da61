package delta

import (
	"encoding/binary"
	"math/bits"
)

// The kinds of blocks.
const (
	stored = iota
	fixed
	dynamic
)

// maxHeader is more than the bytes of any block's header.
const maxHeader = 1 << 10

// header is what precedes the tokens of a block.
type header struct {
	final     bool // of its gzip member
	kind      uint32
	lengths   []uint8 // of the codes of literals and lengths; none in a stored block
	distances []uint8

	space [lengthSymbols + distanceSymbols]uint8
}

// bitString reads bits from memory, the lowest of each byte first. After the end it reads zeros.
type bitString struct {
	data []byte
	pos  int
}

// peek returns the next 25 bits at least.
func (s *bitString) peek() uint32 {
	rest := s.data[min(s.pos/8, len(s.data)):]
	if len(rest) >= 4 {
		return binary.LittleEndian.Uint32(rest) >> (s.pos % 8)
	}
	var padded [4]byte
	copy(padded[:], rest)
	return binary.LittleEndian.Uint32(padded[:]) >> (s.pos % 8)
}

func (s *bitString) take(n int) uint32 {
	v := s.peek() & (1<<n - 1)
	s.pos += n
	return v
}

// The codes of RFC 1951, section 3.2.6.
var fixedLengths, fixedDistances = func() (lengths [288]uint8, distances [distanceSymbols]uint8) {
	for s := range lengths {
		switch {
		case s >= 144 && s < 256:
			lengths[s] = 9
		case s >= 256 && s < 280:
			lengths[s] = 7
		default:
			lengths[s] = 8
		}
	}
	for s := range distances {
		distances[s] = 5
	}
	return lengths, distances
}()

// parse reads a header, of a stored block only its first three bits. It reports whether the header is valid.
func (h *header) parse(in *bitString) bool {
	h.final, h.kind = in.take(1) == 1, in.take(2)
	switch h.kind {
	case stored:
		return true
	case fixed:
		h.lengths, h.distances = fixedLengths[:], fixedDistances[:]
		return true
	case dynamic:
		return h.parseCodes(in)
	}
	return false
}

// parseCodes reads the code lengths of a dynamic block (RFC 1951, section 3.2.7).
func (h *header) parseCodes(in *bitString) bool {
	lengths, distances, listed := int(in.take(5))+257, int(in.take(5))+1, in.take(4)+4
	var own [19]uint8
	for _, symbol := range []uint8{16, 17, 18, 0, 8, 7, 9, 6, 10, 5, 11, 4, 12, 3, 13, 2, 14, 1, 15}[:listed] {
		own[symbol] = uint8(in.take(3))
	}
	if lengths > lengthSymbols || distances > distanceSymbols || !fits(own[:]) {
		return false
	}
	var symbols [1 << 7]uint8
	eachCode(own[:], func(symbol, code, n uint32) {
		for i := code; i < uint32(len(symbols)); i += 1 << n {
			symbols[i] = uint8(symbol) + 1
		}
	})
	all := h.space[:lengths+distances]
	for at := 0; at < len(all); {
		symbol := int(symbols[in.peek()%uint32(len(symbols))]) - 1
		if symbol < 0 || symbol == 16 && at == 0 {
			return false
		}
		in.pos += int(own[symbol])
		value, times := uint8(symbol), 1
		switch symbol {
		case 16:
			value, times = all[at-1], 3+int(in.take(2))
		case 17:
			value, times = 0, 3+int(in.take(3))
		case 18:
			value, times = 0, 11+int(in.take(7))
		}
		if at+times > len(all) {
			return false
		}
		for range times {
			all[at] = value
			at++
		}
	}
	h.lengths, h.distances = all[:lengths], all[lengths:]
	return fits(h.lengths) && fits(h.distances)
}

const maxCodeLength = 15

// fits reports whether there is a prefix code with these lengths. It may have unused codes.
func fits(lengths []uint8) bool {
	used := 0
	for _, n := range lengths {
		if n > 0 {
			used += 1 << (maxCodeLength - n)
		}
	}
	return used <= 1<<maxCodeLength
}

// eachCode calls fn for each symbol that has a code, with the bits in the order of the file (RFC 1951, section 3.2.2).
func eachCode(lengths []uint8, fn func(symbol, code, n uint32)) {
	var count, next [maxCodeLength + 1]uint16
	for _, n := range lengths {
		count[n]++
	}
	for n := 2; n <= maxCodeLength; n++ {
		next[n] = (next[n-1] + count[n-1]) << 1
	}
	for symbol, n := range lengths {
		if n > 0 {
			fn(uint32(symbol), uint32(bits.Reverse16(next[n])>>(16-n)), uint32(n))
			next[n]++
		}
	}
}
