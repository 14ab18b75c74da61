package delta

import (
	"encoding/binary"
	"hash/crc32"
	"io"
	"slices"
)

// sumSize is how much of the layer Apply holds back, until it has compared the checksum.
const sumSize = 256 << 10

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// summer computes the checksums of a layer.
type summer struct {
	layer  Layer
	summed int64
	part   []byte
}

// appendUpTo appends the checksums of the parts that end at pos or before.
func (s *summer) appendUpTo(sums *[]byte, pos int64) error {
	for s.summed < s.layer.Size && min(s.summed+sumSize, s.layer.Size) <= pos {
		s.part = slices.Grow(s.part[:0], sumSize)[:min(sumSize, s.layer.Size-s.summed)]
		if n, err := s.layer.ReadAt(s.part, s.summed); n < len(s.part) {
			return readError(err)
		}
		*sums = binary.LittleEndian.AppendUint32(*sums, crc32.Checksum(s.part, castagnoli))
		s.summed += int64(len(s.part))
	}
	return nil
}

// checkedOutput passes on only bytes that match their checksums.
type checkedOutput struct {
	to   io.Writer
	left int64 // bytes that to has yet to get
}

// pass writes the complete parts of pending, and removes them from it.
func (o *checkedOutput) pass(pending *[]byte, sums *stream) error {
	rest := *pending
	if int64(len(rest)) > o.left {
		return ErrDamaged
	}
	for o.left > 0 && int64(len(rest)) >= min(o.left, sumSize) {
		part, sum := rest[:min(o.left, sumSize)], sums.bytes(crc32.Size)
		if sum == nil || binary.LittleEndian.Uint32(sum) != crc32.Checksum(part, castagnoli) {
			return ErrDamaged
		}
		if _, err := o.to.Write(part); err != nil {
			return err
		}
		o.left, rest = o.left-int64(len(part)), rest[len(part):]
	}
	if len(rest) < len(*pending) {
		*pending = append((*pending)[:0], rest...)
	}
	return nil
}
