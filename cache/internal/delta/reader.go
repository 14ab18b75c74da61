package delta

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
)

// place is a position among the tokens of a layer, in bits from the start of the file.
type place struct {
	block int64 // where the header of the block begins
	pos   int64 // where the next token begins
}

// reader reads the tokens of a gzip file. Its errors are ErrUnfit, io.EOF after the last member, and those of the file.
type reader struct {
	place
	layer Layer
	buf   []byte // bytes of the file, and zeros after its end
	base  int64  // the offset of buf
	ahead int    // how much the next read from the file gets: little after a jump, and more while it is read in order

	header    header
	parsed    bool  // header and decoder are those of the block
	first     int64 // where the first token of the block begins
	storedEnd int64 // where a stored block ends
	inBlock   bool
	decoder   decoder
	work      int64 // for Apply's limit: tokens that were read, and the equivalent of headers
}

const (
	minAhead, maxAhead = 4 << 10, 128 << 10
	// maxGap is the most bytes between two blocks, or after the last one. A gzip header has 64 KiB and two names at most.
	maxGap = 1 << 20
	// headerWork is about how many tokens can be read in the time that the tables of a block take.
	headerWork = 256
)

// open begins at the start of a layer.
func (r *reader) open(layer Layer) {
	r.layer, r.buf, r.base, r.place = layer, r.buf[:0], 0, place{}
	r.parsed, r.inBlock, r.header.final = false, false, true
}

// window returns at least maxHeader bytes from the one that has this bit.
func (r *reader) window(bit int64) ([]byte, error) {
	off := bit / 8
	if off > r.layer.Size {
		return nil, ErrUnfit
	}
	end := r.base + int64(len(r.buf))
	if off >= r.base && off+maxHeader <= end {
		return r.buf[off-r.base:], nil
	}
	r.ahead = min(max(2*r.ahead, minAhead), maxAhead)
	if off < r.base || off > end {
		r.ahead = minAhead
	}
	if r.buf == nil {
		r.buf = make([]byte, maxAhead+maxHeader)
	}
	want := int(min(int64(r.ahead), r.layer.Size-off))
	r.base, r.buf = off, r.buf[:want]
	if n, err := r.layer.ReadAt(r.buf, off); n < want {
		r.buf = r.buf[:0]
		return nil, readError(err)
	}
	if want < r.ahead {
		r.buf = r.buf[:want+maxHeader]
		clear(r.buf[want:])
	}
	return r.buf, nil
}

// readError returns the error for a file that cannot be read. It is never io.EOF.
func readError(err error) error {
	if err == nil || err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	return fmt.Errorf("reading a layer: %w", err)
}

// appendBits appends the bits between two positions, and zeros up to the next byte.
func (r *reader) appendBits(to []byte, from, end int64) ([]byte, error) {
	for from < end {
		data, err := r.window(from)
		if err != nil {
			return nil, err
		}
		in := bitString{data, int(from % 8)}
		for i := 1; i < maxHeader && from < end; i++ {
			to = append(to, byte(in.take(int(min(8, end-from)))))
			from += 8
		}
	}
	return to, nil
}

// nextBlock reads the header of the next block. After an error the position is not defined.
func (r *reader) nextBlock() error {
	if r.header.final {
		if err := r.nextMember(); err != nil {
			return err
		}
	}
	return r.enter(r.pos)
}

// nextMember skips the trailer of a gzip member and the header of the next one (RFC 1952). They are not checked: a delta has them
// as they are.
func (r *reader) nextMember() error {
	const trailer, fixedPart, hasCRC, hasExtra, hasName, hasComment = 8, 10, 2, 4, 8, 16
	off := (r.pos + 7) / 8
	if off > 0 {
		off += trailer
	}
	if off+fixedPart >= r.layer.Size {
		return io.EOF
	}
	data, err := r.window(off * 8)
	if err != nil {
		return err
	}
	if !bytes.HasPrefix(data, []byte(gzipStart)) {
		return io.EOF
	}
	flags := data[3]
	off += fixedPart
	if flags&hasExtra != 0 {
		off += 2 + int64(binary.LittleEndian.Uint16(data[fixedPart:]))
	}
	for _, flag := range []byte{hasName, hasComment} {
		for found := flags&flag == 0; !found; {
			if data, err = r.window(off * 8); err != nil {
				return err
			}
			var text []byte
			text, _, found = bytes.Cut(data, []byte{0})
			off += int64(min(len(text)+1, len(data)))
			if off-r.pos/8 > maxGap {
				return ErrUnfit
			}
		}
	}
	if flags&hasCRC != 0 {
		off += 2
	}
	r.work += off - r.pos/8
	r.pos = off * 8
	return nil
}

// enter reads the header of the block that begins at a bit.
func (r *reader) enter(block int64) error {
	data, err := r.window(block)
	if err != nil {
		return err
	}
	wasFixed := r.parsed && r.header.kind == fixed
	r.parsed, r.inBlock = false, false
	in := bitString{data, int(block % 8)}
	if !r.header.parse(&in) {
		return ErrUnfit
	}
	r.work++
	switch {
	case r.header.kind == stored:
		in.pos = (in.pos + 7) &^ 7
		n := in.take(16)
		in.pos += 16 // the complement of n
		r.storedEnd = block&^7 + int64(in.pos) + 8*int64(n)
	case r.header.kind == dynamic || !wasFixed:
		r.decoder.set(&r.header)
		r.work += headerWork
	}
	r.first = block&^7 + int64(in.pos)
	r.place, r.parsed, r.inBlock = place{block, r.first}, true, true
	return nil
}

// seek continues at a place of the same layer.
func (r *reader) seek(to place) error {
	if !r.parsed || r.block != to.block {
		if err := r.enter(to.block); err != nil {
			return err
		}
	}
	if to.pos < r.first || r.header.kind == stored && (to.pos%8 != 0 || to.pos > r.storedEnd) {
		return ErrUnfit
	}
	r.pos, r.inBlock = to.pos, true
	return nil
}

// readInBlock reads until tokens is full or the block ends. If it is full, the reader is still in the block.
func (r *reader) readInBlock(tokens []token) (n int, err error) {
	for n < len(tokens) && r.inBlock {
		data, err := r.window(r.pos)
		if err != nil {
			return n, err
		}
		var got, pos int
		why := paused
		if r.header.kind == stored {
			got = widen(tokens[n:], data[:min(int64(len(data)), (r.storedEnd-r.pos)/8)])
			pos = 8 * got
			if got == 0 {
				why = ended
			}
		} else {
			got, pos, why = r.decoder.decode(data, uint(r.pos%8), tokens[n:])
		}
		r.pos = r.pos&^7 + int64(pos)
		r.work += int64(got)
		if why == invalid || r.pos > 8*r.layer.Size {
			return n, ErrUnfit
		}
		n, r.inBlock = n+got, why != ended
	}
	return n, nil
}

// widen copies bytes as literals, and returns how many.
func widen(to []token, from []byte) int {
	from = from[:min(len(from), len(to))]
	to = to[:len(from)]
	for i, b := range from {
		to[i] = token(b)
	}
	return len(from)
}

// read fills tokens, from as many blocks as that takes. check is called before each further block.
func (r *reader) read(tokens []token, check func() error) (n int, err error) {
	for {
		got, err := r.readInBlock(tokens[n:])
		if n += got; err != nil || n == len(tokens) {
			return n, err
		}
		if err := check(); err != nil {
			return n, err
		}
		if err := r.nextBlock(); err != nil {
			return n, err
		}
	}
}
