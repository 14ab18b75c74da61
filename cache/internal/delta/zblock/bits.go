package zblock

import "encoding/binary"

// bitsAt returns n bits, at most 32, from a bit position. Bits past the end count as zeros.
func bitsAt(b []byte, pos int, n uint8) uint32 {
	var word uint64
	if at := pos >> 3; at+8 <= len(b) {
		word = binary.LittleEndian.Uint64(b[at:])
	} else if at < len(b) {
		word = littleEndian(b[at:], 8)
	}
	return uint32(word >> (pos & 7) & (1<<(n&63) - 1))
}

// bitReader reads an entropy-coded stream, which runs from its last byte to its first.
type bitReader struct {
	data []byte
	left int // bits; negative after reading too many
}

// newBitReader skips the padding and the bit that marks the stream's start.
func newBitReader(b []byte) (bitReader, error) {
	if len(b) == 0 || b[len(b)-1] == 0 {
		return bitReader{}, ErrInvalid
	}
	return bitReader{b, 8*(len(b)-1) + int(highBit(uint32(b[len(b)-1])))}, nil
}

func (r *bitReader) read(n uint8) uint32 {
	if r.left -= int(n); r.left < 0 {
		return 0
	}
	return bitsAt(r.data, r.left, n)
}

// bitWriter appends such a stream to out. What is written last is read first.
type bitWriter struct {
	out     []byte
	pending uint64
	bits    uint8
}

func (w *bitWriter) write(v uint32, n uint8) {
	w.pending |= uint64(v) << (w.bits & 63)
	if w.bits += n; w.bits >= 32 {
		w.out = binary.LittleEndian.AppendUint32(w.out, uint32(w.pending))
		w.pending, w.bits = w.pending>>32, w.bits-32
	}
}

func (w *bitWriter) endStream() {
	w.write(1, 1)
	end := len(w.out) + int(w.bits+7)/8
	w.out = binary.LittleEndian.AppendUint64(w.out, w.pending)[:end]
	w.pending, w.bits = 0, 0
}
