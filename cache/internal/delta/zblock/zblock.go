// Package zblock takes a zstd file apart, and puts it together again bit for bit (RFC 8878).
//
// A file is determined by three things: its decompressed content; its sequences, which are the matches that the encoder chose; and its
// metadata, which is everything else: headers, entropy tables and skippable frames. A Reader returns the sequences and the metadata. A
// Writer encodes the content with them, and so needs no knowledge of the encoder. Neither decompresses anything.
package zblock

import (
	"encoding/binary"
	"errors"
)

// ErrInvalid means that the input is not zstd, needs a dictionary, or has a window above MaxWindow.
var ErrInvalid = errors.New("not a supported zstd file")

const (
	// MaxBlock is the most content that a block holds.
	MaxBlock = 128 << 10
	// MaxWindow is the largest window that is supported. Encoders exceed it only when asked to, as by zstd --long or --ultra.
	MaxWindow = 32 << 20
	// MinMatch is the length of the shortest match.
	MinMatch = 3

	frameMagic, skippableMagic = 0xFD2FB528, 0x184D2A50
	// skippablePiece is how much of a skippable frame is handled at a time.
	skippablePiece = 64 << 10
	maxFrameHeader = 18
	blockHeader    = 3
	checksumSize   = 4
)

// The types of blocks, and of their literals.
const (
	raw = iota
	repeated
	compressed
	treeless // literals only: they use the Huffman code of an earlier block
)

// Sequence is a match. The content between two matches is literals.
type Sequence struct {
	Start  uint32 // from the start of the block
	Length uint32
	Offset uint32
	Repeat uint8 // the repeat code that represents the offset, 1 to 3; 0: the offset is written out
}

// Block is a step through a file. A frame header and a piece of a skippable frame are blocks without content.
type Block struct {
	Size      int // of the content
	Sequences []Sequence
	IsHeader  bool // of a frame, which resets the repeat offsets
	Window    int  // of the frame
}

// IsZstd reports whether a file that begins with these bytes claims to be zstd.
func IsZstd(start []byte) bool {
	if len(start) < 4 {
		return false
	}
	magic := binary.LittleEndian.Uint32(start)
	return magic == frameMagic || magic&^15 == skippableMagic
}

// Repeats are the three most recent offsets.
type Repeats [3]uint32

// InitialRepeats are those at the start of a frame.
var InitialRepeats = Repeats{1, 4, 8}

// Offset returns what a repeat code represents. The codes shift by one if no literal precedes the match.
func (r *Repeats) Offset(code uint8, noLiterals bool) uint32 {
	if noLiterals {
		code++
	}
	if code == 4 {
		return r[0] - 1
	}
	return r[code-1]
}

// Use updates the offsets after a sequence.
func (r *Repeats) Use(s Sequence, noLiterals bool) {
	code := s.Repeat
	if code > 0 && noLiterals {
		code++
	}
	switch code {
	case 1:
	case 2:
		r[0], r[1] = s.Offset, r[0]
	default:
		*r = Repeats{s.Offset, r[0], r[1]}
	}
}

// frame is what carries over from one block to the next, when reading and when writing.
type frame struct {
	isOpen      bool // blocks follow
	hasChecksum bool
	toSkip      int64 // bytes of a skippable frame that follow
	window      int
	tables      [3]table // for literal lengths, offsets and match lengths
}

// between handles what lies between blocks, and returns its length. b has at least skippablePiece bytes, unless the input ends sooner.
func (f *frame) between(b []byte) (n int, isHeader bool, err error) {
	switch {
	case f.toSkip > 0:
		n = int(min(f.toSkip, skippablePiece))
		f.toSkip -= int64(n)
	case !IsZstd(b) || len(b) < 6:
		return 0, false, ErrInvalid
	case binary.LittleEndian.Uint32(b) != frameMagic:
		n, f.toSkip = 8, int64(littleEndian(b[4:], 4))
	default:
		n, err = f.open(b)
		isHeader = true
	}
	if n > len(b) {
		err = ErrInvalid
	}
	return n, isHeader, err
}

// open reads a frame header, and returns its length.
func (f *frame) open(b []byte) (n int, err error) {
	var header [maxFrameHeader]byte
	copy(header[:], b)
	flags := header[4]
	isSingleSegment := flags>>5&1 == 1
	dictionaryBytes, sizeBytes := [...]int{0, 1, 2, 4}[flags&3], [...]int{0, 2, 4, 8}[flags>>6]
	var window uint64
	n = 5
	if isSingleSegment {
		sizeBytes = max(sizeBytes, 1)
		window = littleEndian(header[n+dictionaryBytes:], sizeBytes)
		if sizeBytes == 2 {
			window += 256
		}
	} else {
		window = 1 << (10 + header[n]>>3)
		window += window / 8 * uint64(header[n]&7)
		n++
	}
	if window > MaxWindow || littleEndian(header[n:], dictionaryBytes) != 0 {
		return 0, ErrInvalid
	}
	f.isOpen, f.hasChecksum, f.window = true, flags&4 != 0, int(window)
	for i := range f.tables {
		f.tables[i].isSet = false
	}
	return n + dictionaryBytes + sizeBytes, nil
}

// startBlock reads a block header. trailer is the number of bytes between the end of the block and the next frame.
func (f *frame) startBlock(b []byte) (kind, size, trailer int, err error) {
	header := int(littleEndian(b, blockHeader))
	kind, size = header>>1&3, header>>3
	if len(b) < blockHeader || kind > compressed || size > MaxBlock {
		return 0, 0, 0, ErrInvalid
	}
	if f.isOpen = header&1 == 0; !f.isOpen && f.hasChecksum {
		trailer = checksumSize
	}
	return kind, size, trailer, nil
}

// littleEndian returns the number in the first n bytes. Missing bytes count as zeros.
func littleEndian(b []byte, n int) uint64 {
	var padded [8]byte
	copy(padded[:n], b)
	return binary.LittleEndian.Uint64(padded[:])
}

// literalsHeader describes the literals of a compressed block.
type literalsHeader struct {
	kind    int
	count   int // of literals
	streams int
	// The lengths of the section's three parts, in bytes.
	header, tree, data int
}

func readLiteralsHeader(b []byte) (h literalsHeader, err error) {
	bits := littleEndian(b, 5)
	format := bits >> 2 & 3
	h.kind = int(bits & 3)
	if h.kind < compressed {
		h.header = [...]int{1, 2, 1, 3}[format]
		h.count = int(littleEndian(b, h.header) >> (3 + format&1))
		h.data = h.count
		if h.kind == repeated {
			h.data = 1
		}
	} else {
		width := [...]int{10, 10, 14, 18}[format]
		h.header, h.streams = [...]int{3, 3, 4, 5}[format], [...]int{1, 4, 4, 4}[format]
		h.count, h.data = int(bits>>4&(1<<width-1)), int(bits>>(4+width)&(1<<width-1))
	}
	if h.kind == compressed && len(b) > h.header {
		if h.tree = 1 + int(b[h.header]); h.tree > 128 { // 4 bits for each weight
			h.tree = 1 + (h.tree-127)/2
		}
		h.data -= h.tree
	}
	if h.count > MaxBlock || h.data < 0 || h.header+h.tree > len(b) || h.kind == compressed && h.tree == 0 {
		return h, ErrInvalid
	}
	return h, nil
}

// readSequencesHeader returns the number of a block's sequences and the length of their header, and updates the tables.
func (f *frame) readSequencesHeader(b []byte) (count, n int, err error) {
	switch count, n = int(littleEndian(b, 1)), 1; {
	case count == 255:
		count, n = int(littleEndian(b, 3)>>8)+0x7f00, 3
	case count >= 128:
		count, n = (count-128)<<8+int(littleEndian(b, 2)>>8), 2
	}
	if count == 0 && n <= len(b) {
		return 0, n, nil
	}
	if n >= len(b) || count > MaxBlock/MinMatch {
		return 0, 0, ErrInvalid
	}
	modes := b[n]
	n++
	for i := range f.tables {
		used, err := f.tables[i].update(modes>>(6-2*i)&3, b[n:], &alphabets[i])
		if err != nil {
			return 0, 0, err
		}
		n += used
	}
	return count, n, nil
}
