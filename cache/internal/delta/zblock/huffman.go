package zblock

import "encoding/binary"

// huffman has the code of each literal.
type huffman [256]struct {
	code uint16
	bits uint8
}

const maxHuffmanBits = 11

var weightsAlphabet = alphabet{symbols: maxHuffmanBits + 2, maxLog: 6}

// read sets the codes from the description of their tree.
func (h *huffman) read(tree []byte) error {
	var space [256]uint8
	weights, err := appendWeights(space[:0], tree)
	if err != nil {
		return err
	}
	var sum uint32
	for _, w := range weights {
		sum += 1 << w >> 1
	}
	longest := highBit(sum) + 1
	if sum == 0 || longest > maxHuffmanBits {
		return ErrInvalid
	}
	weights = append(weights, highBit(1<<longest-sum)+1) // the last one is implied
	*h = huffman{}
	var next uint32
	for w := uint8(1); w <= longest; w++ {
		for symbol, weight := range weights {
			if weight == w {
				h[symbol].code, h[symbol].bits = uint16(next>>(w-1)), longest+1-w
				next += 1 << (w - 1)
			}
		}
	}
	return nil
}

// appendWeights decodes at most 255 weights.
func appendWeights(weights, tree []byte) ([]byte, error) {
	if tree[0] >= 128 {
		for i := range int(tree[0]) - 127 {
			weights = append(weights, tree[1+i/2]>>(4-i%2*4)&15)
		}
		return weights, nil
	}
	var t table
	n, err := t.read(tree[1:], &weightsAlphabet)
	if err != nil {
		return nil, err
	}
	in, err := newBitReader(tree[1+n:])
	if err != nil {
		return nil, err
	}
	states := [2]uint32{in.read(t.log), in.read(t.log)} // they take turns
	for i := 0; len(weights) < 254; i ^= 1 {
		c := t.cells[states[i]]
		weights, states[i] = append(weights, c.symbol), uint32(c.base)+in.read(c.bits)
		if in.left < 0 {
			return append(weights, t.cells[states[i^1]].symbol), nil
		}
	}
	return nil, ErrInvalid
}

// encode writes literals as one stream, or as four after the lengths of the first three.
func (h *huffman) encode(w *bitWriter, literals []byte, streams int) {
	lengths, each := len(w.out), (len(literals)+streams-1)/streams
	w.out = append(w.out, make([]byte, 2*(streams-1))...)
	for s := range streams {
		start, part := len(w.out), literals[:min(len(literals), each)]
		literals = literals[len(part):]
		for i := len(part) - 1; i >= 0; i-- {
			w.write(uint32(h[part[i]].code), h[part[i]].bits)
		}
		w.endStream()
		if s < streams-1 {
			binary.LittleEndian.PutUint16(w.out[lengths+2*s:], uint16(len(w.out)-start))
		}
	}
}
