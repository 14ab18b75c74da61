package delta

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"

	"github.com/klauspost/compress/zstd"
)

// A delta of GzipFormat is its preamble and segments. Exported files have deltas, so every later version must read this format.
//
// A segment has the streams below, each as twice its size and its bytes. 1 is added to that number if the bytes are compressed by
// zstd. The streams are apart because their statistics differ. Numbers are varints.
//
// The layer is a sequence of pieces. A piece is a gap, the header of a block, and tokens; each may be missing. A gap is what lies
// between blocks: padding, and the trailers and headers of gzip members. The tokens of all pieces are a sequence of steps. A step is
// some new tokens, and then a copy of old ones.
const (
	sPieces = iota // for each piece: its flags, its number of tokens, the bits of its gap, the bits of its header
	sRaw           // the gaps and the headers, each filled up to whole bytes
	sSums          // the CRC-32C of each sumSize bytes of the layer, and of the rest

	sNew    // for each step: the number of new tokens
	sCopied // for each step: the number of copied tokens
	sSkips  // for each copy: 1 + the number of old tokens after the last copy that are left out; 0: it begins at a jump
	sBlocks // for each jump: the bit where its block begins, less that of the last jump. The old layers count as one file
	sStarts // for each jump: the bit where its first token begins, less that of its block

	sRuns     // the number of new literals before each new match, and after the last one of the segment
	sLiterals // a byte each
	sLengths  // for each new match: its length - 3
	sFar      // for each distance, less one: the upper byte
	sNear     // the lower byte, if the upper one is not 0
	sNearest  // the lower byte, if the upper one is 0

	sUnchanged   // the number of copied tokens before each one whose distance is corrected, and after the last one of the segment
	sCorrections // for each: which of the recent changes is added to the distance; recentChanges: sFar has the distance

	streams
)

// The flags of a piece.
const (
	endsBlock = 1 << iota // the end of the block follows its tokens
	oldHeader             // its first token is copied, and it has the header of that token's block
)

const (
	// maxSegment is the limit for the streams of a segment together, whether compressed or not. Make reaches 3.4 MiB at most.
	maxSegment = 4 << 20
	// maxSkip is the longest skip. A jump takes less time than a longer one.
	maxSkip = 2048
)

// preamble names the format and the layer, so that the delta of another layer is refused before its first byte.
func preamble(format int, t Target) []byte {
	return binary.AppendUvarint(fmt.Appendf(nil, "TPD%d%.12s", format, t.Digest.Hex()), uint64(t.Size))
}

// recentChanges is how many changes of distances are remembered. After an insertion, all matches across it change by its length.
const recentChanges = 16

// changes are the recent changes of distances, the last one first.
type changes [recentChanges]uint16

// use moves the change at i to the front. With i = recentChanges it is a new one.
func (c *changes) use(i int, change uint16) {
	copy(c[1:], c[:min(i, recentChanges-1)])
	c[0] = change
}

// stream is one of the streams of a segment that is read. After its end it gives zeros.
type stream struct {
	data    []byte
	overrun bool
}

// number returns a number that is not negative, and small enough to add it to others.
func (s *stream) number() int64 {
	if len(s.data) > 0 && s.data[0] < 0x80 {
		return int64(s.byte())
	}
	v, n := binary.Uvarint(s.data)
	if n <= 0 || v >= 1<<60 {
		s.overrun = true
		return 0
	}
	s.data = s.data[n:]
	return int64(v)
}

func (s *stream) signed() int64 {
	v := s.number()
	return v>>1 ^ -(v & 1)
}

func (s *stream) byte() uint32 {
	if len(s.data) == 0 {
		s.overrun = true
		return 0
	}
	b := s.data[0]
	s.data = s.data[1:]
	return uint32(b)
}

func (s *stream) bytes(n int64) []byte {
	if n > int64(len(s.data)) {
		s.overrun = true
		return nil
	}
	b := s.data[:n]
	s.data = s.data[n:]
	return b
}

// segmentReader reads the segments of a delta.
type segmentReader struct {
	in         *bufio.Reader
	zstd       *zstd.Decoder
	compressed []byte
	plain      []byte // has the streams
}

func newSegmentReader(in *bufio.Reader) (*segmentReader, error) {
	z, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxSegment), zstd.WithDecodeAllCapLimit(true))
	return &segmentReader{in: in, zstd: z, plain: make([]byte, maxSegment)}, err
}

// next reads a segment, and returns the size of its streams. They are valid until the next call.
func (r *segmentReader) next(to *[streams]stream) (size int, err error) {
	for i := range to {
		data, err := r.readStream(r.plain[size:])
		if size += len(data); err != nil || size > maxSegment {
			return 0, ErrDamaged
		}
		to[i] = stream{data: data}
	}
	return size, nil
}

func (r *segmentReader) readStream(space []byte) ([]byte, error) {
	n, err := binary.ReadUvarint(r.in)
	isCompressed, n := n%2 == 1, n/2
	if err != nil || n > uint64(len(space)) {
		return nil, ErrDamaged
	}
	if !isCompressed {
		_, err = io.ReadFull(r.in, space[:n])
		return space[:n], err
	}
	if int(n) > cap(r.compressed) {
		r.compressed = make([]byte, min(2*n, maxSegment))
	}
	if _, err := io.ReadFull(r.in, r.compressed[:n]); err != nil {
		return nil, err
	}
	return r.zstd.DecodeAll(r.compressed[:n], space[:0])
}

// segmentWriter collects the streams of a segment.
type segmentWriter struct {
	out          io.Writer
	zstd         *zstd.Encoder
	streams      [streams][]byte
	buf, segment []byte
}

func newSegmentWriter(out io.Writer, level zstd.EncoderLevel) (*segmentWriter, error) {
	z, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(level), zstd.WithEncoderConcurrency(1),
		zstd.WithWindowSize(2<<20), zstd.WithEncoderCRC(false), zstd.WithAllLitEntropyCompression(true))
	return &segmentWriter{out: out, zstd: z}, err
}

func (w *segmentWriter) number(stream int, n int64) {
	w.streams[stream] = binary.AppendUvarint(w.streams[stream], uint64(n))
}

func (w *segmentWriter) signed(stream int, n int64) {
	w.streams[stream] = binary.AppendVarint(w.streams[stream], n)
}

func (w *segmentWriter) byte(stream int, b byte) { w.streams[stream] = append(w.streams[stream], b) }

func (w *segmentWriter) size() (n int) {
	for _, s := range w.streams {
		n += len(s)
	}
	return n
}

// flush writes the segment, and begins the next.
func (w *segmentWriter) flush() error {
	segment := w.segment[:0]
	for i, s := range w.streams {
		data, size := s, 2*len(s)
		if w.buf = w.zstd.EncodeAll(s, w.buf[:0]); len(w.buf) < len(s) {
			data, size = w.buf, 2*len(w.buf)+1
		}
		segment = append(binary.AppendUvarint(segment, uint64(size)), data...)
		w.streams[i] = s[:0]
	}
	w.segment = segment
	_, err := w.out.Write(segment)
	return err
}
