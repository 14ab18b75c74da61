package delta

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"

	"github.com/klauspost/compress/zstd"

	"github.com/tidepool-oci/tidepool/cache/internal/delta/bytediff"
	"github.com/tidepool-oci/tidepool/cache/internal/delta/predict"
	"github.com/tidepool-oci/tidepool/cache/internal/delta/zblock"
)

// minUnpackedSegment is the size at which a segment ends. It is larger than for gzip, because new files are stored in it uncompressed.
const minUnpackedSegment = 2 << 20

// unpackedMaker makes a delta of UnpackedFormat. It applies each segment that it writes, so that only a delta that reproduces the
// layer is ever completed: that a layer can be parsed does not prove that it is written again in the same way.
type unpackedMaker struct {
	ctx     context.Context
	layer   Layer
	source  *errorKeeper   // of the content
	content io.Reader      // of the layer, decompressed
	blocks  *zblock.Reader // nil: the layer is not compressed
	left    int64          // of maxContent
	isDone  bool

	batch     []zblock.Block
	meta      []byte
	sequences []zblock.Sequence

	contentDiff, metaDiff *bytediff.Differ
	model                 *predict.Model
	sums                  summer
	segment               *segmentWriter
	encoded               bytes.Buffer // the segment

	check    *unpackedApplier
	checking *segmentReader
}

func (c Codec) makeUnpacked(ctx context.Context, w io.Writer, layer io.ReaderAt, target Target, old []Layer) (err error) {
	m := &unpackedMaker{ctx: ctx, layer: Layer{layer, target.Size}, left: maxContent(target.Size)}
	m.source, m.sums.layer = m.layer.reader(), m.layer
	m.content = m.source
	compression := byte(uncompressed)
	if isZstd(m.layer) {
		z, err := newDecompressor(m.source)
		if err != nil {
			return err
		}
		defer z.Close()
		m.content, m.blocks, compression = z, zblock.NewReader(m.layer.reader()), zstdCompressed
	}
	size, err := m.readBatch() // first, because it shows whether the layer is supported
	if err != nil {
		return err
	}
	u, err := c.unpack(ctx, old, m.blocks != nil)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, u.Close()) }()
	if err := m.prepare(u, compression); err != nil {
		return err
	}
	defer m.checking.zstd.Close()
	if _, err := w.Write(append(preamble(UnpackedFormat, target), compression)); err != nil {
		return err
	}
	for {
		if err := m.describeBatch(size); err != nil {
			return err
		}
		if m.isDone || m.segment.size()+m.model.Encoded() >= minUnpackedSegment {
			if err := m.writeSegment(w); err != nil || m.isDone {
				return err
			}
		}
		if size, err = m.readBatch(); err != nil {
			return err
		}
	}
}

func (m *unpackedMaker) prepare(u *unpacked, compression byte) (err error) {
	old := u.view(16 << 20)
	if m.contentDiff, err = bytediff.NewDiffer(m.ctx, old.Content); err != nil {
		return err
	}
	if m.metaDiff, err = bytediff.NewDiffer(m.ctx, old.meta); err != nil {
		return err
	}
	if m.segment, err = newSegmentWriter(&m.encoded, zstd.SpeedBetterCompression); err != nil {
		return err
	}
	m.model = predict.New(old.Old)
	m.model.Encode(nil)
	m.check = newUnpackedApplier(m.ctx, &comparer{layer: m.layer}, m.layer.Size, u, compression)
	m.checking, err = newSegmentReader(bufio.NewReader(&m.encoded))
	return err
}

// readBatch reads the next blocks, and returns the size of their content.
func (m *unpackedMaker) readBatch() (size int, err error) {
	m.batch, m.meta, m.sequences = m.batch[:0], m.meta[:0], m.sequences[:0]
	if m.blocks == nil {
		rest := m.layer.Size - m.position()
		size, m.isDone = int(min(rest, batchContent)), rest <= batchContent
		m.batch = append(m.batch, zblock.Block{Size: size})
	}
	for m.blocks != nil && size < batchContent && len(m.meta) < batchMetadata {
		var b zblock.Block
		b, m.meta, m.sequences, err = m.blocks.Next(m.meta, m.sequences)
		if m.isDone = err == io.EOF; m.isDone {
			break
		}
		if err != nil {
			return 0, unfitIfInvalid(err)
		}
		m.batch, size = append(m.batch, b), size+b.Size
	}
	if m.left -= int64(size); m.left < 0 {
		return 0, ErrUnfit
	}
	return size, m.ctx.Err()
}

// position returns how many bytes of the layer the batches so far describe.
func (m *unpackedMaker) position() int64 {
	if m.blocks == nil {
		return maxContent(m.layer.Size) - m.left
	}
	return m.blocks.Position()
}

func (m *unpackedMaker) describeBatch(size int) error {
	buffer := m.model.Room(size)
	content := buffer[len(buffer) : len(buffer)+size]
	if _, err := io.ReadFull(m.content, content); err != nil {
		return cmp.Or(m.source.err, ErrUnfit)
	}
	streams := m.segment.streams[:]
	m.segment.number(uBatches, int64(size))
	m.segment.number(uBatches, int64(len(m.meta)))
	if err := m.contentDiff.Describe((*bytediff.Streams)(streams[uContent:]), content); err != nil {
		return err
	}
	if err := m.metaDiff.Describe((*bytediff.Streams)(streams[uMetadata:]), m.meta); err != nil {
		return err
	}
	m.model.Appended(buffer[:len(buffer)+size], m.contentDiff.Copies)
	for _, b := range m.batch {
		if _, err := m.model.Block(b); err != nil {
			return unfitIfInvalid(err)
		}
	}
	return m.sums.appendUpTo(&streams[uSums], m.position())
}

func (m *unpackedMaker) writeSegment(w io.Writer) error {
	m.segment.streams[uSequences] = m.model.Finish()
	if err := m.segment.flush(); err != nil {
		return err
	}
	m.model.Encode(m.segment.streams[uSequences])
	if _, err := w.Write(m.encoded.Bytes()); err != nil { // first, so that a useless delta is given up without the check
		return err
	}
	err := m.check.applySegment(m.checking)
	if errors.Is(err, ErrDamaged) || err == nil && m.isDone && m.check.out.left > 0 {
		return ErrUnfit
	}
	return err
}

func unfitIfInvalid(err error) error {
	if isInvalid(err) {
		return ErrUnfit
	}
	return err
}

// comparer is a Writer that fails with ErrDamaged unless it gets the bytes of a layer.
type comparer struct {
	layer  Layer
	pos    int64
	buffer [sumSize]byte
}

func (c *comparer) Write(p []byte) (int, error) {
	want := c.buffer[:len(p)]
	if n, err := c.layer.ReadAt(want, c.pos); n < len(want) {
		return 0, readError(err)
	}
	c.pos += int64(len(p))
	if !bytes.Equal(p, want) {
		return 0, ErrDamaged
	}
	return len(p), nil
}
