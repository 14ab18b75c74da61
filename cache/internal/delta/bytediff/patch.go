// Package bytediff describes a file by copies from an old one. As in bsdiff, a copy may differ in some bytes, which is what happens to a
// program that is linked again. The new file is handled in pieces and the old one is read from disk, so memory does not depend on either.
package bytediff

import (
	"encoding/binary"
	"errors"
)

// Streams describe pieces of the new file. They are kept apart because they compress better that way. Numbers are varints.
//
// A piece is new bytes, a copy, new bytes, and so on, up to its size. A copy is equal bytes, changed bytes, equal bytes, and so on, up
// to a run of no changed bytes.
type Streams [StreamCount][]byte

const (
	sSteps   = iota // the number of new bytes; and unless the piece ends there, by how much the copy's shift differs from the last one
	sEqual          // the lengths of the runs of equal bytes
	sChanged        // the lengths of the runs of changed bytes
	sChanges        // for each changed byte, what is added to the old one
	sNew            // the new bytes

	StreamCount
)

// minCopy is the length of the shortest copy.
const minCopy = 16

// Copy says that the new bytes from Start to End are about the old ones Shift bytes further on.
type Copy struct{ Start, End, Shift int64 }

// ErrInvalid means that streams do not describe a piece of the wanted size.
var ErrInvalid = errors.New("not a valid description of these bytes")

// Patcher restores the pieces of a file in order.
type Patcher struct {
	Old     *Pages
	Streams Streams
	Copies  []Copy // of the last piece

	pos, shift int64
	isOverrun  bool
}

// Append appends the next piece, which has size bytes.
func (p *Patcher) Append(b []byte, size int) ([]byte, error) {
	end := len(b) + size
	origin := p.pos - int64(len(b)) // the position of b[0]
	p.pos, p.Copies = p.pos+int64(size), p.Copies[:0]
	for len(b) < end && !p.isOverrun {
		if b = append(b, p.bytes(sNew, p.length(sSteps, end-len(b)))...); len(b) == end {
			break
		}
		change, n := binary.Varint(p.Streams[sSteps])
		p.Streams[sSteps], p.shift = p.Streams[sSteps][max(n, 0):], p.shift+change
		start := len(b)
		b = p.appendCopy(b, origin+p.shift, end)
		p.Copies = append(p.Copies, Copy{origin + int64(start), origin + int64(len(b)), p.shift})
		p.isOverrun = p.isOverrun || n <= 0 || len(b)-start < minCopy
	}
	switch {
	case p.Old.Err != nil:
		return b, p.Old.Err
	case p.isOverrun:
		return b, ErrInvalid
	}
	return b, nil
}

// appendCopy appends a copy, for which b[0] corresponds to the old position origin.
func (p *Patcher) appendCopy(b []byte, origin int64, end int) []byte {
	for !p.isOverrun {
		equal := p.length(sEqual, end-len(b))
		changes := p.bytes(sChanges, p.length(sChanged, end-len(b)-equal))
		var ok bool
		if b, ok = p.Old.appendTo(b, origin+int64(len(b)), equal+len(changes)); !ok {
			p.isOverrun = true
		}
		if !ok || len(changes) == 0 {
			break
		}
		for i, change := range changes {
			b[len(b)-len(changes)+i] += change
		}
	}
	return b
}

func (p *Patcher) length(stream, limit int) int {
	v, n := binary.Uvarint(p.Streams[stream])
	if n <= 0 || v > uint64(limit) {
		p.isOverrun = true
		return 0
	}
	p.Streams[stream] = p.Streams[stream][n:]
	return int(v)
}

func (p *Patcher) bytes(stream, n int) []byte {
	if n > len(p.Streams[stream]) {
		p.isOverrun = true
		return nil
	}
	b := p.Streams[stream][:n]
	p.Streams[stream] = p.Streams[stream][n:]
	return b
}
