package bytediff

import (
	"encoding/binary"
	"io"
	"math/bits"
)

const pageSize = 8 << 10

// Pages reads an old file at random positions through a cache of fixed size. After an error it behaves as an empty file.
type Pages struct {
	Err error

	file  io.ReaderAt
	size  int64
	slots []page
}

type page struct {
	number int64
	data   []byte
}

// NewPages returns the pages of a file, of which up to cacheSize bytes are kept in memory. cacheSize must be a power of two.
func NewPages(file io.ReaderAt, size int64, cacheSize int) *Pages {
	return &Pages{file: file, size: size, slots: make([]page, cacheSize/pageSize)}
}

// From returns the bytes from pos to the end of its page, or none if pos is outside the file. They are valid until the next call.
func (p *Pages) From(pos int64) []byte {
	if uint64(pos) >= uint64(p.size) {
		return nil
	}
	number := pos / pageSize
	slot := &p.slots[number&int64(len(p.slots)-1)]
	if (slot.number != number || slot.data == nil) && !p.load(slot, number) {
		return nil
	}
	return slot.data[pos%pageSize:]
}

func (p *Pages) load(slot *page, number int64) bool {
	if slot.data == nil {
		slot.data = make([]byte, pageSize)
	}
	slot.number, slot.data = number, slot.data[:min(pageSize, p.size-number*pageSize)]
	if n, err := p.file.ReadAt(slot.data, number*pageSize); n < len(slot.data) {
		p.size, p.Err = 0, err
		if err == io.EOF {
			p.Err = io.ErrUnexpectedEOF
		}
	}
	return p.Err == nil
}

// At returns the byte at pos, or -1 if that is outside the file.
func (p *Pages) At(pos int64) int {
	if b := p.From(pos); len(b) > 0 {
		return int(b[0])
	}
	return -1
}

// common returns how many bytes of b are equal to those at pos.
func (p *Pages) common(pos int64, b []byte) (n int) {
	for {
		old := p.From(pos + int64(n))
		equal := CommonPrefix(b[n:], old)
		n += equal
		if equal < len(old) || equal == 0 {
			return n
		}
	}
}

// appendTo appends n bytes from pos. ok is false if the file has fewer.
func (p *Pages) appendTo(b []byte, pos int64, n int) (_ []byte, ok bool) {
	for n > 0 {
		old := p.From(pos)
		if len(old) == 0 {
			return b, false
		}
		old = old[:min(len(old), n)]
		b, pos, n = append(b, old...), pos+int64(len(old)), n-len(old)
	}
	return b, true
}

// CommonPrefix returns for how many bytes a and b are equal.
func CommonPrefix(a, b []byte) (n int) {
	limit := min(len(a), len(b))
	for ; n+8 <= limit; n += 8 {
		if x := binary.LittleEndian.Uint64(a[n:]) ^ binary.LittleEndian.Uint64(b[n:]); x != 0 {
			return n + bits.TrailingZeros64(x)/8
		}
	}
	for n < limit && a[n] == b[n] {
		n++
	}
	return n
}
