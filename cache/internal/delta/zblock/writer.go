package zblock

import (
	"encoding/binary"
	"slices"
)

// Writer puts a file together. Call Begin and End in turn. With wrong input it returns ErrInvalid or wrong bytes, so compare a checksum.
type Writer struct {
	frame
	huffman huffman

	// The block that was begun.
	block      Block
	kind       int
	before     []byte // the metadata that precedes the content,
	header     []byte // that of the sequences,
	after      []byte // and the frame's checksum
	literals   literalsHeader
	lastStates [3]uint64

	gathered []byte
}

// Begin reads the next block from metadata, and returns the rest of that. The caller must fill in the block's Sequences, such that they
// are in order and inside the block, and leave the metadata unchanged until End.
func (w *Writer) Begin(meta []byte) (b Block, rest []byte, err error) {
	w.block, w.kind, w.after = Block{Sequences: w.block.Sequences[:0]}, raw, nil
	n := blockHeader
	if !w.isOpen {
		if n, w.block.IsHeader, err = w.between(meta); err != nil {
			return b, nil, err
		}
		w.before, w.block.Window = meta[:n], w.window
		return w.block, meta[n:], nil
	}
	var trailer int
	if w.kind, w.block.Size, trailer, err = w.startBlock(meta); err != nil {
		return b, nil, err
	}
	w.before, rest, w.block.Window = meta[:n], meta[n:], w.window
	if w.kind == compressed {
		if rest, err = w.beginCompressed(meta); err != nil {
			return b, nil, err
		}
	}
	if trailer > len(rest) {
		return b, nil, ErrInvalid
	}
	w.after = rest[:trailer]
	return w.block, rest[trailer:], nil
}

func (w *Writer) beginCompressed(meta []byte) (rest []byte, err error) {
	if w.literals, err = readLiteralsHeader(meta[blockHeader:]); err != nil {
		return nil, err
	}
	end := blockHeader + w.literals.header + w.literals.tree
	w.before, rest = meta[:end], meta[end:]
	if w.literals.kind == compressed {
		if err := w.huffman.read(meta[end-w.literals.tree : end]); err != nil {
			return nil, err
		}
	}
	count, n, err := w.readSequencesHeader(rest)
	if err != nil {
		return nil, err
	}
	w.header, rest = rest[:n], rest[n:]
	numbers := [4]uint64{}
	for i := range numbers {
		if i < len(w.lastStates) && count == 0 {
			continue
		}
		if numbers[i], n = binary.Uvarint(rest); n <= 0 || numbers[i] > MaxBlock {
			return nil, ErrInvalid
		}
		rest = rest[n:]
	}
	w.lastStates, w.block.Size = [3]uint64(numbers[:]), MaxBlock-int(numbers[3])
	w.block.Sequences = slices.Grow(w.block.Sequences, count)[:count]
	clear(w.block.Sequences)
	return rest, nil
}

// End appends the block with this content to out.
func (w *Writer) End(out, content []byte) ([]byte, error) {
	bits := bitWriter{out: append(out, w.before...)}
	switch w.kind {
	case raw:
		bits.out = append(bits.out, content...)
	case repeated:
		bits.out = append(bits.out, byte(littleEndian(content, 1)))
	default:
		if err := w.encodeLiterals(&bits, content); err != nil {
			return out, err
		}
		bits.out = append(bits.out, w.header...)
		if err := w.encodeSequences(&bits); err != nil {
			return out, err
		}
	}
	return append(bits.out, w.after...), nil
}

func (w *Writer) encodeLiterals(bits *bitWriter, content []byte) error {
	literals, end := w.gathered[:0], uint32(0)
	for _, s := range w.block.Sequences {
		literals, end = append(literals, content[end:s.Start]...), s.Start+s.Length
	}
	w.gathered = append(literals, content[end:]...)
	switch {
	case len(w.gathered) != w.literals.count:
		return ErrInvalid
	case w.literals.kind == raw:
		bits.out = append(bits.out, w.gathered...)
	case w.literals.kind == repeated:
		bits.out = append(bits.out, byte(littleEndian(w.gathered, 1)))
	default:
		w.huffman.encode(bits, w.gathered, w.literals.streams)
	}
	return nil
}

// encodeSequences writes the sequences from the last to the first.
func (w *Writer) encodeSequences(bits *bitWriter) error {
	all := w.block.Sequences
	if len(all) == 0 {
		return nil
	}
	var states [3]uint32
	for i := len(all) - 1; i >= 0; i-- {
		s := all[i]
		literals, offset := s.Start, s.Offset+3
		if i > 0 {
			literals -= all[i-1].Start + all[i-1].Length
		}
		if s.Repeat > 0 {
			offset = uint32(s.Repeat)
		}
		symbols := [3]uint8{literalCodes.symbol(literals), highBit(offset), matchCodes.symbol(s.Length)}
		for _, k := range [...]int{offsets, matchLengths, literalLengths} {
			t := &w.tables[k]
			own := t.statesOf(symbols[k])
			switch {
			case len(own) == 0, i == len(all)-1 && w.lastStates[k] >= uint64(len(own)):
				return ErrInvalid
			case i == len(all)-1:
				states[k] = uint32(own[w.lastStates[k]])
			default:
				states[k] = t.encode(bits, own, states[k])
			}
		}
		bits.write(literals-literalCodes.base[symbols[literalLengths]], literalCodes.extra[symbols[literalLengths]])
		bits.write(s.Length-matchCodes.base[symbols[matchLengths]], matchCodes.extra[symbols[matchLengths]])
		bits.write(offset-1<<symbols[offsets], symbols[offsets])
	}
	for k := len(states) - 1; k >= 0; k-- {
		bits.write(states[k], w.tables[k].log)
	}
	bits.endStream()
	return nil
}

// encode finds the state of a symbol from which a decoder reaches next, and writes the bits that take it there.
func (t *table) encode(bits *bitWriter, own []uint16, next uint32) uint32 {
	next += 1 << t.log
	count := uint32(len(own))
	n := t.log - highBit(count)
	if next>>n < count {
		n--
	}
	bits.write(next&(1<<n-1), n)
	return uint32(own[next>>n-count])
}
