package delta

import "encoding/binary"

// writer turns headers and tokens into the bytes of a gzip file. It does not check that a token has a code: the checksums find that.
type writer struct {
	buf   []byte // up to its length complete bytes
	bits  uint64 // the bits after them
	count uint   // less than 8

	header    header
	shapes    [shapes]uint32 // the code and the extra bits << 8 | their number
	distances [32]uint32     // by the symbol + 1: the code << 16 | its length << 8 | the length with the extra bits
	end       uint32         // the end of the block, as in shapes
}

// room returns the buffer with space for n more bytes, and for a store of 8 bytes after them.
func (w *writer) room(n int) []byte {
	if need := len(w.buf) + n + 8; need > cap(w.buf) {
		w.buf = append(make([]byte, 0, 2*need), w.buf...)
	}
	return w.buf[:cap(w.buf)]
}

// put writes up to 32 bits.
func (w *writer) put(value uint32, n uint) {
	w.bits |= uint64(value) & (1<<n - 1) << w.count
	for w.count += n; w.count >= 8; w.count -= 8 {
		w.buf = append(w.buf, byte(w.bits))
		w.bits >>= 8
	}
}

// putBits writes the first n bits of data.
func (w *writer) putBits(data []byte, n int) {
	for _, b := range data {
		w.put(uint32(b), uint(min(n, 8)))
		n -= 8
	}
}

// beginBlock writes a header of n bits, and reports whether it is valid.
func (w *writer) beginBlock(data []byte, n int) bool {
	if !w.header.parse(&bitString{data: data}) {
		return false
	}
	w.putBits(data, n)
	w.end = 0
	if w.header.kind == stored {
		return w.count == 0
	}
	w.shapes, w.distances = [shapes]uint32{}, [32]uint32{}
	eachCode(w.header.lengths, func(symbol, code, n uint32) {
		switch {
		case symbol < endOfBlock:
			w.shapes[symbol] = code<<8 | n
		case symbol == endOfBlock:
			w.end = code<<8 | n
		case symbol < lengthSymbols:
			first, extra := lengthOf(symbol)
			for i := range uint32(1) << extra {
				w.shapes[first+i] = (code|i<<n)<<8 | (n + extra)
			}
		}
	})
	eachCode(w.header.distances, func(symbol, code, n uint32) {
		w.distances[symbol+1] = code<<16 | n<<8 | (n + distanceExtra(symbol))
	})
	return true
}

func (w *writer) endBlock() { w.put(w.end>>8, uint(w.end%64)) }

// write writes tokens of the current block. The loop has no branch: a literal has a distance of no bits.
func (w *writer) write(tokens []token) {
	out, at := w.room(6*len(tokens)), len(w.buf)
	if w.header.kind == stored {
		w.buf = out[:at+len(tokens)]
		for i, t := range tokens {
			out[at+i] = byte(t)
		}
		return
	}
	bits, count := w.bits, w.count
	for _, t := range tokens {
		s, d := w.shapes[t.shape()], w.distances[t>>symbolShift%32]
		distance := uint64(d>>16) | uint64(t>>extraShift)<<(d>>8%64)
		bits |= (uint64(s>>8) | distance<<(s%64)) << (count % 64)
		count += uint((s + d) % 64)
		binary.LittleEndian.PutUint64(out[at:at+8:at+8], bits)
		at += int(count / 8)
		bits >>= count & 56
		count %= 8
	}
	w.buf, w.bits, w.count = out[:at], bits, count
}
