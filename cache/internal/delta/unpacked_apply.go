package delta

import (
	"bufio"
	"context"
	"errors"
	"io"

	"github.com/tidepool-oci/tidepool/cache/internal/delta/bytediff"
	"github.com/tidepool-oci/tidepool/cache/internal/delta/predict"
	"github.com/tidepool-oci/tidepool/cache/internal/delta/zblock"
)

// unpackedApplier applies a delta of UnpackedFormat.
type unpackedApplier struct {
	ctx     context.Context
	out     checkedOutput
	streams [streams]stream
	left    int64 // of maxContent

	content, meta bytediff.Patcher
	model         *predict.Model
	blocks        *zblock.Writer // nil: the layer is not compressed
	metadata      []byte         // of the batch
	pending       []byte         // of the layer, until its checksum is compared
}

func (c Codec) applyUnpacked(ctx context.Context, w io.Writer, in *bufio.Reader, target Target, old []Layer) (err error) {
	compression, err := in.ReadByte()
	if err != nil || compression > zstdCompressed {
		return ErrDamaged
	}
	u, err := c.unpack(ctx, old, compression == zstdCompressed)
	if errors.Is(err, ErrUnfit) {
		return ErrDamaged
	} else if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, u.Close()) }()
	segments, err := newSegmentReader(in)
	if err != nil {
		return err
	}
	defer segments.zstd.Close()
	a := newUnpackedApplier(ctx, w, target.Size, u, compression)
	for a.out.left > 0 && err == nil {
		err = a.applySegment(segments)
	}
	return err
}

func newUnpackedApplier(ctx context.Context, w io.Writer, size int64, u *unpacked, compression byte) *unpackedApplier {
	old := u.view(4 << 20)
	a := &unpackedApplier{ctx: ctx, out: checkedOutput{to: w, left: size}, left: maxContent(size), model: predict.New(old.Old)}
	a.content.Old, a.meta.Old = old.Content, old.meta
	if compression == zstdCompressed {
		a.blocks = new(zblock.Writer)
	}
	return a
}

// minSegmentCost is what a segment counts for at least, against maxContent. So an endless delta of empty segments fails.
const minSegmentCost = 64 << 10

func (a *unpackedApplier) applySegment(segments *segmentReader) error {
	size, err := segments.next(&a.streams)
	if a.left -= minSegmentCost + int64(size)/8; err != nil || a.left < 0 {
		return ErrDamaged
	}
	for i := range bytediff.StreamCount {
		a.content.Streams[i], a.meta.Streams[i] = a.streams[uContent+i].data, a.streams[uMetadata+i].data
	}
	a.model.Decode(a.streams[uSequences].data)
	for batches := &a.streams[uBatches]; len(batches.data) > 0; {
		content, meta := batches.number(), batches.number()
		if a.left -= content; batches.overrun || content > maxBatch || meta > maxBatch || a.left < 0 {
			return ErrDamaged
		}
		if err := a.applyBatch(int(content), int(meta)); isInvalid(err) {
			return ErrDamaged
		} else if err != nil {
			return err
		}
	}
	return nil
}

func (a *unpackedApplier) applyBatch(contentSize, metaSize int) error {
	buffer, err := a.content.Append(a.model.Room(contentSize), contentSize)
	if err != nil {
		return err
	}
	a.model.Appended(buffer, a.content.Copies)
	if a.blocks == nil {
		content, err := a.model.Block(zblock.Block{Size: contentSize})
		if err != nil {
			return err
		}
		a.pending = append(a.pending, content...)
		return a.flush()
	}
	if a.metadata, err = a.meta.Append(a.metadata[:0], metaSize); err != nil {
		return err
	}
	for meta := a.metadata; len(meta) > 0; {
		if meta, err = a.applyBlock(meta); err != nil {
			return err
		}
	}
	if a.model.Unused() > 0 {
		return ErrDamaged
	}
	return nil
}

// applyBlock writes the first block that some metadata describes, and returns the rest of that.
func (a *unpackedApplier) applyBlock(meta []byte) (rest []byte, err error) {
	b, rest, err := a.blocks.Begin(meta)
	if err != nil {
		return nil, err
	}
	content, err := a.model.Block(b)
	if err != nil {
		return nil, err
	}
	if a.pending, err = a.blocks.End(a.pending, content); err != nil {
		return nil, err
	}
	return rest, a.flush()
}

func (a *unpackedApplier) flush() error {
	if err := a.out.pass(&a.pending, &a.streams[uSums]); err != nil {
		return err
	}
	return a.ctx.Err()
}

// isInvalid reports whether an error is the fault of the bytes, and not of a file or the context.
func isInvalid(err error) bool {
	return errors.Is(err, zblock.ErrInvalid) || errors.Is(err, bytediff.ErrInvalid) || errors.Is(err, predict.ErrInvalid)
}
