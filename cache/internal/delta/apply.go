package delta

import (
	"bufio"
	"context"
	"errors"
	"io"
)

// applyGzip applies a delta of GzipFormat, after its preamble. Memory is bounded by 20 MB.
func applyGzip(ctx context.Context, w io.Writer, in *bufio.Reader, target Target, old []Layer) error {
	segments, err := newSegmentReader(in)
	if err != nil {
		return err
	}
	defer segments.zstd.Close()
	a := &applier{ctx: ctx, to: checkedOutput{w, target.Size}, old: old, layer: -1, workLimit: workFactor * (target.Size + sumSize)}
	for _, l := range old {
		a.workLimit += workFactor * l.Size
	}
	for a.to.left > 0 {
		size, err := segments.next(&a.streams)
		if err != nil {
			return err
		}
		a.from.work += int64(size) + headerWork
		if err := a.segment(); errors.Is(err, ErrUnfit) { // it has led to a place in an old layer that has no tokens
			return ErrDamaged
		} else if err != nil {
			return err
		}
	}
	return nil
}

// workFactor limits the work for each byte of all layers, in tokens. A usual delta needs about one.
const workFactor = 32

// applier is the state of applyGzip. format.go explains its words.
type applier struct {
	ctx       context.Context
	to        checkedOutput
	out       writer
	streams   [streams]stream
	workLimit int64

	old      []Layer
	layer    int // that from reads; -1: none yet
	from     reader
	lastJump int64

	fresh, copied int64 // tokens that are left of the step
	moved         bool  // from is at the step's copy
	literals      int64 // before the next new match
	unchanged     int64 // copied tokens before the next correction
	changes       changes

	tokens, skipped [maxSkip]token
	header          []byte
}

// check returns an error if the work must end.
func (a *applier) check() error {
	if a.from.work > a.workLimit {
		return ErrDamaged
	}
	for i := range a.streams {
		if a.streams[i].overrun {
			return ErrDamaged
		}
	}
	return a.ctx.Err()
}

func (a *applier) segment() error {
	a.literals, a.unchanged = a.streams[sRuns].number(), a.streams[sUnchanged].number()
	for len(a.streams[sPieces].data) > 0 {
		if err := a.piece(); err != nil {
			return err
		}
	}
	return a.check()
}

// piece writes the next piece.
func (a *applier) piece() error {
	pieces, raw := &a.streams[sPieces], &a.streams[sRaw]
	flags, count, gapBits, headerBits := pieces.number(), pieces.number(), pieces.number(), pieces.number()
	if gapBits > 8*(maxGap+1) || headerBits > 8*maxHeader {
		return ErrDamaged
	}
	a.out.putBits(raw.bytes((gapBits+7)/8), int(gapBits))
	header := raw.bytes((headerBits + 7) / 8)
	first := a.tokens[:min(count, 1)]
	err := a.fill(first)
	if err == nil && flags&oldHeader != 0 && a.layer >= 0 {
		a.header, err = a.from.appendBits(a.header[:0], a.from.block, a.from.first)
		header, headerBits = a.header, a.from.first-a.from.block
	}
	if err != nil {
		return err
	}
	if headerBits > 0 && !a.out.beginBlock(header, int(headerBits)) {
		return ErrDamaged
	}
	if headerBits > 0 && a.out.header.kind == dynamic {
		a.from.work += headerWork
	}
	a.out.write(first)
	for count -= int64(len(first)); count > 0; count -= maxSkip {
		tokens := a.tokens[:min(count, maxSkip)]
		if err := a.fill(tokens); err != nil {
			return err
		}
		a.out.write(tokens)
		if err := a.flush(); err != nil {
			return err
		}
	}
	if flags&endsBlock != 0 {
		a.out.endBlock()
	}
	return a.flush()
}

// flush passes on the bytes whose checksum can be compared.
func (a *applier) flush() error {
	if err := a.check(); err != nil {
		return err
	}
	return a.to.pass(&a.out.buf, &a.streams[sSums])
}

// fill gets the next tokens of the layer.
func (a *applier) fill(tokens []token) error {
	for len(tokens) > 0 {
		var n int64
		switch {
		case a.fresh > 0:
			n = min(a.fresh, int64(len(tokens)))
			a.fresh -= n
			a.fillNew(tokens[:n])
		case a.copied > 0:
			n = min(a.copied, int64(len(tokens)))
			a.copied -= n
			if err := a.fillCopied(tokens[:n]); err != nil {
				return err
			}
		default:
			a.fresh, a.copied, a.moved = a.streams[sNew].number(), a.streams[sCopied].number(), false
			if a.fresh+a.copied == 0 {
				return ErrDamaged
			}
		}
		tokens = tokens[n:]
	}
	return nil
}

func (a *applier) fillNew(tokens []token) {
	for len(tokens) > 0 {
		if a.literals == 0 {
			tokens[0] = token(firstMatch + a.streams[sLengths].byte()).withDistance(a.distance())
			tokens, a.literals = tokens[1:], a.streams[sRuns].number()
			continue
		}
		n := min(a.literals, int64(len(tokens)))
		widen(tokens, a.streams[sLiterals].bytes(n))
		tokens, a.literals = tokens[n:], a.literals-n
	}
}

func (a *applier) distance() uint32 {
	far := a.streams[sFar].byte()
	if far == 0 {
		return a.streams[sNearest].byte()
	}
	return far<<8 | a.streams[sNear].byte()
}

func (a *applier) fillCopied(tokens []token) error {
	if !a.moved {
		if err := a.move(); err != nil {
			return err
		}
		a.moved = true
	}
	if err := a.readOld(tokens); err != nil {
		return err
	}
	for a.unchanged < int64(len(tokens)) {
		t := &tokens[a.unchanged]
		if !t.isMatch() {
			return ErrDamaged
		}
		was, i := t.distance(), min(int(a.streams[sCorrections].byte()), recentChanges)
		var change uint16
		if i < recentChanges {
			change = a.changes[i]
		} else {
			change = uint16(a.distance() - was)
		}
		a.changes.use(i, change)
		*t = t.withDistance(was + uint32(change))
		tokens, a.unchanged = tokens[a.unchanged+1:], a.streams[sUnchanged].number()
	}
	a.unchanged -= int64(len(tokens))
	return nil
}

func (a *applier) readOld(tokens []token) error {
	_, err := a.from.read(tokens, a.check)
	if err == io.EOF {
		return ErrDamaged
	}
	return err
}

// move goes to where a copy begins.
func (a *applier) move() error {
	if skip := a.streams[sSkips].number() - 1; skip > maxSkip || skip >= 0 && a.layer < 0 {
		return ErrDamaged
	} else if skip >= 0 {
		return a.readOld(a.skipped[:skip])
	}
	a.lastJump += a.streams[sBlocks].signed()
	a.from.work += headerWork // it reads from the file
	block := a.lastJump
	for i, l := range a.old {
		if block < 0 || block >= 8*l.Size {
			block -= 8 * l.Size
			continue
		}
		if i != a.layer {
			a.layer = i
			a.from.open(l)
		}
		return a.from.seek(place{block, block + a.streams[sStarts].number()})
	}
	return ErrDamaged
}
