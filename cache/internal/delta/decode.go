package delta

import "encoding/binary"

// codeTable decodes a Huffman code. The next rootBits bits select an entry. For longer codes, that entry names a further table,
// and the following bits select from that. An entry has:
//
//	bits  0 to  5: the number of bits of the code and its extra bits
//	bits  8 to 11: the number of bits of the code
//	bits 16 to 31: its part of the token without the extra bits, or where the further table begins
type codeTable [1 << 14]uint32

const (
	rootBits    = 10
	rootSize    = 1 << rootBits
	furtherSize = 1 << (maxCodeLength - rootBits)

	isToken   = 1 << 6 // an entry without any of these flags is not a valid code
	isFurther = 1 << 7
	isEnd     = 1 << 12
)

// fill sets the code. meaning returns a symbol's entry without the length of its code.
func (t *codeTable) fill(lengths []uint8, meaning func(symbol uint32) uint32) {
	clear(t[:rootSize])
	free := uint32(rootSize)
	eachCode(lengths, func(symbol, code, n uint32) {
		entry, table := meaning(symbol)+n+n<<8, t[:rootSize]
		if n > rootBits {
			root := &t[code%rootSize]
			if *root == 0 {
				*root = free<<16 | isFurther
				clear(t[free:][:furtherSize])
				free += furtherSize
			}
			table, code, n = t[*root>>16:][:furtherSize], code>>rootBits, n-rootBits
		}
		for i := int(code); i < len(table); i += 1 << n {
			table[i] = entry
		}
	})
}

func (t *codeTable) lookup(bits uint64) uint32 {
	e := t[bits%rootSize]
	if e&isFurther != 0 {
		e = t[(e>>16+uint32(bits>>rootBits)%furtherSize)%uint32(len(t))]
	}
	return e
}

func lengthMeaning(symbol uint32) uint32 {
	switch {
	case symbol < endOfBlock:
		return symbol<<16 | isToken
	case symbol == endOfBlock:
		return isEnd
	case symbol >= lengthSymbols:
		return 0
	}
	shape, extra := lengthOf(symbol)
	return shape<<16 | isToken | extra
}

func distanceMeaning(symbol uint32) uint32 {
	return (symbol+1)<<symbolShift<<16 | isToken | distanceExtra(symbol)
}

// decoder turns the bits of a block into tokens.
type decoder struct{ lengths, distances codeTable }

func (d *decoder) set(h *header) {
	d.lengths.fill(h.lengths, lengthMeaning)
	d.distances.fill(h.distances, distanceMeaning)
}

// stop is why decode has returned.
type stop uint8

const (
	paused  stop = iota // the tokens are full, or the input is used up
	ended               // the block has ended
	invalid             // the next bits are not a token that could be written again
)

// decode reads tokens from in, which has 16 bytes or more, without its first skip bits. It returns the number of tokens, and the
// position after them in bits. Most of the time to make or to apply a delta is spent here.
func (d *decoder) decode(in []byte, skip uint, tokens []token) (n, pos int, why stop) {
	bits, count, next := binary.LittleEndian.Uint64(in)>>skip, 56-skip, 7
	for ; n < len(tokens) && next+8 <= len(in); n++ {
		bits |= binary.LittleEndian.Uint64(in[next:next+8:next+8]) << (count % 64)
		next += int(63-count) >> 3
		count |= 56 // a token has 48 bits at most

		e := d.lengths.lookup(bits)
		before := bits
		bits >>= e % 64
		count -= uint(e % 64)
		if e&(firstMatch<<16|isToken) == isToken {
			tokens[n] = token(e >> 16)
			continue
		}
		if e&isToken == 0 {
			why = invalid
			if e&isEnd != 0 {
				why = ended
			}
			break
		}
		extra := uint32(before&(1<<(e%64)-1)) >> (e >> 8 % 16)
		shape := e>>16 + extra

		e = d.distances.lookup(bits)
		if e&isToken == 0 || shape == shapes-1 && extra != 0 { // the longest match has a symbol of its own, which is the one written
			why = invalid
			break
		}
		extra = uint32(bits&(1<<(e%64)-1)) >> (e >> 8 % 16)
		bits >>= e % 64
		count -= uint(e % 64)
		tokens[n] = token(shape | e>>16 | extra<<extraShift)
	}
	return n, next*8 - int(count), why
}
