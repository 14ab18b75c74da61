package delta

import (
	"bytes"
	"context"
	"io"
	"slices"

	"github.com/klauspost/compress/zstd"
)

// makeGzip makes a delta of GzipFormat. Old layers that are not gzip files are of no use, but no error. Memory is bounded by 150 MB.
func makeGzip(ctx context.Context, w io.Writer, layer io.ReaderAt, target Target, old []Layer) error {
	m := &maker{next: -1, tokens: make([]token, 0, batchSize), sums: summer{layer: Layer{layer, target.Size}}}
	m.in.open(Layer{layer, target.Size})
	err := m.readBatch() // first, because it shows whether this is a gzip file
	if err != nil {
		return err
	}
	if m.old, err = newIndex(ctx, old); err != nil {
		return err
	}
	if m.out, err = newSegmentWriter(w, zstd.SpeedBetterCompression); err != nil {
		return err
	}
	if _, err := w.Write(preamble(GzipFormat, target)); err != nil {
		return err
	}
	for {
		if err := m.writeBatch(); err != nil || m.done {
			return err
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := m.readBatch(); err != nil {
			return err
		}
	}
}

const (
	// A batch is what is compared at a time: so many tokens, or pieces, or bytes of gaps and headers.
	batchSize, batchPieces, batchRaw = 1 << 18, 1 << 15, 1 << 18
	// minSegment is the size at which a segment ends. Smaller ones compress worse, and Apply waits longer for larger ones.
	minSegment = 256 << 10
)

// piece is a piece of the batch, see format.go.
type piece struct {
	gap, header         []byte
	gapBits, headerBits int64
	tokens              int
	flags               int64
	dynamic             bool
}

// maker is the state of makeGzip. format.go explains its words.
type maker struct {
	in   reader
	old  *index
	out  *segmentWriter
	done bool // the batch is the last one
	sums summer

	pieces []piece
	tokens []token
	runs   []run

	next      int64 // the old token after the last copy; -1: there was none
	lastJump  int64
	literals  int64 // since the last new match
	unchanged int64 // copied tokens since the last correction
	changes   changes
}

// readBatch reads the next pieces of the layer.
func (m *maker) readBatch() error {
	m.pieces, m.tokens = m.pieces[:0], m.tokens[:0]
	for raw := 0; !m.done && len(m.tokens) < batchSize && len(m.pieces) < batchPieces && raw < batchRaw; {
		p, err := m.readPiece()
		if err != nil {
			return err
		}
		m.pieces = append(m.pieces, p)
		raw += len(p.gap) + len(p.header)
	}
	return nil
}

func (m *maker) readPiece() (p piece, err error) {
	in := &m.in
	if !in.inBlock {
		if p, err = m.readStart(); err != nil || m.done {
			return p, err
		}
	}
	p.tokens, err = in.readInBlock(m.tokens[len(m.tokens):batchSize])
	m.tokens = m.tokens[:len(m.tokens)+p.tokens]
	if !in.inBlock {
		p.flags = endsBlock
	}
	return p, err
}

// readStart reads the gap and the header of the next block, or the gap after the last one.
func (m *maker) readStart() (p piece, err error) {
	in := &m.in
	from := in.pos
	err = in.nextBlock()
	block, first := in.block, in.first
	if err == io.EOF {
		block, first, m.done = 8*in.layer.Size, 8*in.layer.Size, true
	} else if err != nil {
		return p, err
	}
	p.gapBits, p.headerBits, p.dynamic = block-from, first-block, !m.done && in.header.kind == dynamic
	if m.done && from == 0 || p.gapBits > 8*maxGap {
		return p, ErrUnfit
	}
	if p.gap, err = in.appendBits(nil, from, block); err != nil {
		return p, err
	}
	p.header, err = in.appendBits(nil, block, first)
	return p, err
}

// writeBatch adds the batch to the segment, and writes that if it is large enough.
func (m *maker) writeBatch() error {
	m.runs = m.old.findRuns(m.runs[:0], m.tokens, m.next)
	m.writeSteps()
	m.writePieces()
	if m.old.err != nil {
		return m.old.err
	}
	if err := m.writeSums(); err != nil || !m.done && m.out.size() < minSegment {
		return err
	}
	m.out.number(sRuns, m.literals)
	m.out.number(sUnchanged, m.unchanged)
	m.literals, m.unchanged = 0, 0
	return m.out.flush()
}

func (m *maker) writePieces() {
	at, runs := 0, m.runs
	for _, p := range m.pieces {
		for len(runs) > 0 && runs[0].at+runs[0].n <= at {
			runs = runs[1:]
		}
		if p.dynamic && p.tokens > 0 && len(runs) > 0 && runs[0].at <= at {
			header, bits := m.old.headerOf(runs[0].old + int64(at-runs[0].at))
			if bits == p.headerBits && bytes.Equal(header, p.header) {
				p.header, p.headerBits, p.flags = nil, 0, p.flags|oldHeader
			}
		}
		for _, n := range []int64{p.flags, int64(p.tokens), p.gapBits, p.headerBits} {
			m.out.number(sPieces, n)
		}
		m.out.streams[sRaw] = append(append(m.out.streams[sRaw], p.gap...), p.header...)
		at += p.tokens
	}
}

// writeSums adds the checksums of what Apply has after the batch.
func (m *maker) writeSums() error {
	pos := m.in.pos / 8
	if m.done {
		pos = m.in.layer.Size
	}
	return m.sums.appendUpTo(&m.out.streams[sSums], pos)
}

func (m *maker) writeSteps() {
	at := 0
	for _, r := range m.runs {
		m.writeNew(m.tokens[at:r.at])
		m.writeCopy(r)
		at = r.at + r.n
	}
	if at < len(m.tokens) {
		m.writeNew(m.tokens[at:])
		m.out.number(sCopied, 0)
	}
}

func (m *maker) writeNew(tokens []token) {
	m.out.number(sNew, int64(len(tokens)))
	for _, t := range tokens {
		if !t.isMatch() {
			m.out.byte(sLiterals, byte(t))
			m.literals++
			continue
		}
		m.out.number(sRuns, m.literals)
		m.out.byte(sLengths, byte(t))
		m.writeDistance(t.distance())
		m.literals = 0
	}
}

func (m *maker) writeDistance(d uint32) {
	m.out.byte(sFar, byte(d>>8))
	if d>>8 == 0 {
		m.out.byte(sNearest, byte(d))
	} else {
		m.out.byte(sNear, byte(d))
	}
}

func (m *maker) writeCopy(r run) {
	m.out.number(sCopied, int64(r.n))
	if m.old.canSkip(m.next, r.old) {
		m.out.number(sSkips, 1+r.old-m.next)
	} else {
		to := m.old.placeOf(r.old)
		m.out.number(sSkips, 0)
		m.out.signed(sBlocks, to.block-m.lastJump)
		m.out.number(sStarts, to.pos-to.block)
		m.lastJump = to.block
	}
	m.next = r.old
	for tokens := m.tokens[r.at : r.at+r.n]; len(tokens) > 0 && m.old.err == nil; {
		old := m.old.from(m.next)
		old = old[:min(len(old), len(tokens))]
		m.writeCorrections(old, tokens[:len(old)])
		tokens, m.next = tokens[len(old):], m.next+int64(len(old))
	}
}

func (m *maker) writeCorrections(old, tokens []token) {
	after := 0 // the last correction
	for i, t := range tokens {
		if t == old[i] {
			continue
		}
		change := uint16(t.distance() - old[i].distance())
		recent := slices.Index(m.changes[:], change)
		if recent < 0 {
			recent = recentChanges
			m.writeDistance(t.distance())
		}
		m.changes.use(recent, change)
		m.out.byte(sCorrections, byte(recent))
		m.out.number(sUnchanged, m.unchanged+int64(i-after))
		m.unchanged, after = 0, i+1
	}
	m.unchanged += int64(len(tokens) - after)
}
