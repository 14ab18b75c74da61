package predict

import (
	"encoding/binary"
	"io"
	"slices"

	"github.com/tidepool-oci/tidepool/cache/internal/delta/zblock"
)

// The old sequences are kept in a temporary file, 8 bytes each, and are found by the page of content in which they begin.
const (
	pageBits     = 13
	pageSize     = 1 << pageBits
	recordSize   = 8
	cachedPages  = 256
	lengthBits   = 18
	offsetBits   = 26
	nearBlockEnd = 16 // encoders stop matching a few bytes before the end of a block
)

// oldSequence is a sequence of an old layer.
type oldSequence struct {
	start          int64 // in the old content
	length, offset uint32
	isRepeat       bool
	isCut          bool // it may have ended only because its block did
}

// Recorder writes the sequences of the old layers.
type Recorder struct {
	file   io.Writer
	before []uint32 // for each page, the number of sequences that begin before it
	count  uint32
	buffer []byte
}

// NewRecorder returns a Recorder that writes to a file.
func NewRecorder(file io.Writer) *Recorder { return &Recorder{file: file} }

// Add records the sequences of a block whose content begins at pos. Blocks must come in order.
func (r *Recorder) Add(pos int64, b zblock.Block) error {
	r.buffer = r.buffer[:0]
	for _, s := range b.Sequences[:min(uint32(len(b.Sequences)), ^r.count)] {
		start := pos + int64(s.Start)
		for int64(len(r.before)) <= start>>pageBits {
			r.before = append(r.before, r.count)
		}
		isCut := b.Size-int(s.Start+s.Length) < nearBlockEnd
		record := uint64(start%pageSize)<<lengthBits | uint64(s.Length)
		record = (record<<offsetBits|uint64(s.Offset))<<2 | uint64(flag(s.Repeat > 0)<<1|flag(isCut))
		r.buffer = binary.LittleEndian.AppendUint64(r.buffer, record)
		r.count++
	}
	_, err := r.file.Write(r.buffer)
	return err
}

// startShift is the position of a sequence's start in its record. Records sort by it.
const startShift = lengthBits + offsetBits + 2

// Open returns a reader of the recorded sequences, given the file that they were written to.
func (r *Recorder) Open(file io.ReaderAt) *Sequences { return &Sequences{recorded: r, file: file} }

// Sequences finds old sequences by their position. After an error it finds none.
type Sequences struct {
	recorded *Recorder
	file     io.ReaderAt
	err      error
	pages    [cachedPages]sequencePage
	buffer   []byte
	cursor   int // the last result of search
}

type sequencePage struct {
	number  int64 // plus one
	records []uint64
}

func (s *Sequences) page(number int64) []uint64 {
	before := s.recorded.before
	if number < 0 || number >= int64(len(before)) || s.err != nil {
		return nil
	}
	p := &s.pages[number%cachedPages]
	if p.number == number+1 {
		return p.records
	}
	end := s.recorded.count
	if number+1 < int64(len(before)) {
		end = before[number+1]
	}
	size := int(end-before[number]) * recordSize
	s.buffer = slices.Grow(s.buffer[:0], size)[:size]
	if n, err := s.file.ReadAt(s.buffer, int64(before[number])*recordSize); n < size {
		s.err = err
		return nil
	}
	p.number, p.records = number+1, p.records[:0]
	for b := s.buffer; len(b) > 0; b = b[recordSize:] {
		p.records = append(p.records, binary.LittleEndian.Uint64(b))
	}
	return p.records
}

// search returns the index of the first record that begins at pos or later. That is usually the one after the last result.
func (s *Sequences) search(records []uint64, pos int64) int {
	key := uint64(pos&(pageSize-1)) << startShift
	if s.cursor > len(records) || s.cursor > 0 && records[s.cursor-1] >= key {
		s.cursor = 0
	}
	for end := min(s.cursor+3, len(records)); s.cursor < end; s.cursor++ {
		if records[s.cursor] >= key {
			return s.cursor
		}
	}
	i, _ := slices.BinarySearch(records[s.cursor:], key)
	s.cursor += i
	return s.cursor
}

func unpack(page int64, record uint64) oldSequence {
	return oldSequence{
		start:  page<<pageBits + int64(record>>startShift),
		length: uint32(record>>(offsetBits+2)) & (1<<lengthBits - 1), offset: uint32(record>>2) & (1<<offsetBits - 1),
		isRepeat: record&2 != 0, isCut: record&1 != 0,
	}
}

// next returns the first sequence that begins at pos or later, and before end.
func (s *Sequences) next(pos, end int64) (found oldSequence, ok bool) {
	for ; pos < end; pos = (pos>>pageBits + 1) << pageBits {
		records := s.page(pos >> pageBits)
		if i := s.search(records, pos); i < len(records) {
			found = unpack(pos>>pageBits, records[i])
			return found, found.start < end
		}
	}
	return found, false
}

// covering returns the sequence whose match includes pos, if it begins in the same page.
func (s *Sequences) covering(pos int64) (found oldSequence, ok bool) {
	records := s.page(pos >> pageBits)
	i := s.search(records, pos)
	if i == len(records) || unpack(pos>>pageBits, records[i]).start > pos {
		i--
	}
	if i < 0 {
		return found, false
	}
	found = unpack(pos>>pageBits, records[i])
	return found, found.start+int64(found.length) > pos
}
