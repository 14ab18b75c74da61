package zblock

import (
	"math/bits"
	"slices"
)

// The positions of the three tables of a block.
const (
	literalLengths = iota
	offsets
	matchLengths
)

// alphabet is what a table may encode.
type alphabet struct {
	symbols int
	maxLog  uint8
	// The predefined distribution.
	log    uint8
	counts []int16
}

var alphabets = [3]alphabet{
	literalLengths: {36, 9, 6, slices.Concat([]int16{4, 3}, times(11, 2), times(3, 1), times(9, 2), []int16{3, 2}, times(5, 1), times(4, -1))},
	offsets:        {32, 8, 5, slices.Concat(times(6, 1), times(3, 2), times(15, 1), times(5, -1))},
	matchLengths:   {53, 9, 6, slices.Concat([]int16{1, 4, 3}, times(6, 2), times(37, 1), times(7, -1))},
}

func times(n int, count int16) []int16 { return slices.Repeat([]int16{count}, n) }

// lengthCodes maps between lengths and their symbols. A symbol represents a base, to which some extra bits are added.
type lengthCodes struct {
	extra []uint8
	base  []uint32
}

var (
	literalCodes = newLengthCodes(0, []uint8{16: 1, 1, 1, 1, 2, 2, 3, 3, 4, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16})
	matchCodes   = newLengthCodes(MinMatch, []uint8{32: 1, 1, 1, 1, 2, 2, 3, 3, 4, 4, 5, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16})
)

func newLengthCodes(shortest uint32, extra []uint8) lengthCodes {
	c := lengthCodes{extra: extra}
	for _, n := range extra {
		c.base = append(c.base, shortest)
		shortest += 1 << n
	}
	return c
}

func (c *lengthCodes) symbol(length uint32) uint8 {
	if short := length - c.base[0]; short < 16 {
		return uint8(short)
	}
	i, isBase := slices.BinarySearch(c.base, length)
	if !isBase {
		i--
	}
	return uint8(i)
}

const maxLog, maxSymbols = 9, 64

// table is a table for finite state entropy coding.
type table struct {
	isSet bool
	log   uint8
	cells [1 << maxLog]cell // by state
	// The states of symbol s are states[first[s]:first[s+1]], which is all that encoding needs.
	states [1 << maxLog]uint16
	first  [maxSymbols + 1]uint16
}

// cell says which symbol a state represents, and how the next state is found: by adding so many bits to a base.
type cell struct {
	base         uint16
	symbol, bits uint8
}

func highBit(v uint32) uint8 { return uint8(bits.Len32(v) - 1) }

// update sets the table as a block's mode says, and returns how many bytes of b describe it.
func (t *table) update(mode uint8, b []byte, a *alphabet) (n int, err error) {
	switch mode {
	case 0:
		t.build(a.log, a.counts)
	case 1:
		if len(b) == 0 || int(b[0]) >= a.symbols {
			return 0, ErrInvalid
		}
		var counts [maxSymbols]int16
		counts[b[0]] = 1
		t.build(0, counts[:])
		n = 1
	case 2:
		return t.read(b, a)
	}
	if !t.isSet {
		return 0, ErrInvalid
	}
	return n, nil
}

// read sets the table from its description, and returns the length of that.
func (t *table) read(b []byte, a *alphabet) (n int, err error) {
	log, pos := uint8(bitsAt(b, 0, 4))+5, 4
	if log > a.maxLog {
		return 0, ErrInvalid
	}
	var counts [maxSymbols]int16
	for left, symbol := 1<<log, 0; left > 0; {
		if symbol >= a.symbols {
			return 0, ErrInvalid
		}
		width := highBit(uint32(left+1)) + 1
		value, lowBits, short := int(bitsAt(b, pos, width)), 1<<(width-1)-1, 1<<width-2-left
		pos += int(width)
		if value&lowBits < short { // small values take one bit less
			value, pos = value&lowBits, pos-1
		} else if value > lowBits {
			value -= short
		}
		counts[symbol] = int16(value - 1)
		symbol, left = symbol+1, left-max(value-1, 1-value)
		for zeros := uint32(3); value == 1 && zeros == 3 && symbol < a.symbols; pos += 2 {
			zeros = bitsAt(b, pos, 2)
			symbol += int(zeros)
		}
	}
	if n = (pos + 7) / 8; n > len(b) {
		return 0, ErrInvalid
	}
	t.build(log, counts[:])
	return n, nil
}

// build sets the table from the counts of its symbols, which add up to 1<<log. A count of -1 represents a very rare symbol.
func (t *table) build(log uint8, counts []int16) {
	size := 1 << log
	t.isSet, t.log = true, log
	last := size - 1
	for s := range maxSymbols {
		t.first[s+1] = t.first[s]
		if s >= len(counts) {
			continue
		}
		t.first[s+1] += uint16(max(counts[s], -counts[s]))
		if counts[s] < 0 {
			t.cells[last].symbol = uint8(s)
			last--
		}
	}
	pos, step := 0, size>>1+size>>3+3
	for s, count := range counts {
		for range count {
			t.cells[pos].symbol = uint8(s)
			for pos = (pos + step) & (size - 1); pos > last; {
				pos = (pos + step) & (size - 1)
			}
		}
	}
	var seen [maxSymbols]uint16
	for state := range size {
		c := &t.cells[state]
		next := uint32(len(t.statesOf(c.symbol))) + uint32(seen[c.symbol])
		t.states[t.first[c.symbol]+seen[c.symbol]] = uint16(state)
		seen[c.symbol]++
		c.bits = log - highBit(next)
		c.base = uint16(next<<c.bits - uint32(size))
	}
}

func (t *table) statesOf(symbol uint8) []uint16 { return t.states[t.first[symbol]:t.first[symbol+1]] }
