package zblock

import (
	"bufio"
	"encoding/binary"
	"io"
	"slices"
)

// Reader takes a file apart.
//
// The metadata has the headers and tables as they are in the file. After those of a compressed block come four varints: for each
// table, which of its symbol's states the last sequence has, because an encoder is free to choose (none if there is no sequence); and
// how much less than MaxBlock the content is.
type Reader struct {
	frame
	in      *bufio.Reader
	repeats Repeats
	pos     int64
}

// NewReader returns a Reader for the file in r.
func NewReader(r io.Reader) *Reader { return &Reader{in: bufio.NewReaderSize(r, 4*MaxBlock)} }

// Position returns how many bytes of the file the blocks so far take.
func (r *Reader) Position() int64 { return r.pos }

// Next reads a block, and appends its metadata to meta and its sequences to sequences. The block's Sequences share that memory. The
// error is io.EOF after the last frame.
func (r *Reader) Next(meta []byte, sequences []Sequence) (Block, []byte, []Sequence, error) {
	b, err := r.in.Peek(blockHeader + MaxBlock + checksumSize)
	switch {
	case err != nil && err != io.EOF:
		return Block{}, meta, sequences, err
	case len(b) == 0 && !r.isOpen && r.toSkip == 0:
		return Block{}, meta, sequences, io.EOF
	}
	p := parser{Reader: r, meta: meta, sequences: sequences}
	n, err := p.parse(b)
	if err != nil {
		return Block{}, meta, sequences, err
	}
	p.block.Window, p.block.Sequences = r.window, p.sequences[len(sequences):]
	_, err = r.in.Discard(n)
	r.pos += int64(n)
	return p.block, p.meta, p.sequences, err
}

// parser collects the results of one call of Next.
type parser struct {
	*Reader
	block     Block
	meta      []byte
	sequences []Sequence
}

// parse reads the block at the start of b, and returns its length.
func (p *parser) parse(b []byte) (n int, err error) {
	if !p.isOpen {
		if n, p.block.IsHeader, err = p.between(b); err != nil {
			return 0, err
		}
		p.meta, p.repeats = append(p.meta, b[:n]...), InitialRepeats
		return n, nil
	}
	kind, size, trailer, err := p.startBlock(b)
	p.block.Size = size
	if kind == repeated {
		size = 1
	}
	end := blockHeader + size
	if err != nil || end+trailer > len(b) {
		return 0, ErrInvalid
	}
	p.meta = append(p.meta, b[:blockHeader]...)
	if kind == compressed {
		err = p.parseCompressed(b[blockHeader:end])
	}
	p.meta = append(p.meta, b[end:end+trailer]...)
	return end + trailer, err
}

func (p *parser) parseCompressed(b []byte) error {
	literals, err := readLiteralsHeader(b)
	described := literals.header + literals.tree
	if err != nil || described+literals.data > len(b) {
		return ErrInvalid
	}
	p.meta, b = append(p.meta, b[:described]...), b[described+literals.data:]
	count, n, err := p.readSequencesHeader(b)
	if err != nil {
		return err
	}
	p.meta, p.block.Size = append(p.meta, b[:n]...), literals.count
	if count > 0 {
		if err := p.parseSequences(b[n:], count); err != nil {
			return err
		}
	}
	p.meta = binary.AppendUvarint(p.meta, uint64(MaxBlock-p.block.Size))
	return nil
}

// parseSequences decodes the sequences, and adds their lengths to the size of the block.
func (p *parser) parseSequences(b []byte, count int) error {
	in, err := newBitReader(b)
	if err != nil {
		return err
	}
	var states [3]uint32
	for i := range states {
		states[i] = in.read(p.tables[i].log)
	}
	var end uint32 // of the last match
	for i := range count {
		l, o, m := p.tables[0].cells[states[0]], p.tables[1].cells[states[1]], p.tables[2].cells[states[2]]
		s := Sequence{Offset: 1<<o.symbol + in.read(o.symbol)}
		s.Length = matchCodes.base[m.symbol] + in.read(matchCodes.extra[m.symbol])
		s.Start = end + literalCodes.base[l.symbol] + in.read(literalCodes.extra[l.symbol])
		if s.Offset > 3 {
			s.Offset -= 3
		} else {
			s.Repeat = uint8(s.Offset)
			s.Offset = p.repeats.Offset(s.Repeat, s.Start == end)
		}
		p.repeats.Use(s, s.Start == end)
		end, p.block.Size = s.Start+s.Length, p.block.Size+int(s.Length)
		if p.block.Size > MaxBlock || int(end) > p.block.Size || s.Offset == 0 || s.Offset > MaxWindow {
			return ErrInvalid
		}
		p.sequences = append(p.sequences, s)
		if i < count-1 {
			states[literalLengths] = uint32(l.base) + in.read(l.bits)
			states[matchLengths] = uint32(m.base) + in.read(m.bits)
			states[offsets] = uint32(o.base) + in.read(o.bits)
		}
	}
	if in.left != 0 {
		return ErrInvalid
	}
	for i, state := range states {
		t := &p.tables[i]
		p.meta = binary.AppendUvarint(p.meta, uint64(slices.Index(t.statesOf(t.cells[state].symbol), uint16(state))))
	}
	return nil
}
