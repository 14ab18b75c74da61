package delta

import (
	"bufio"
	"cmp"
	"compress/gzip"
	"context"
	"errors"
	"io"

	"github.com/klauspost/compress/zstd"

	"github.com/tidepool-oci/tidepool/cache/internal/delta/bytediff"
	"github.com/tidepool-oci/tidepool/cache/internal/delta/predict"
	"github.com/tidepool-oci/tidepool/cache/internal/delta/zblock"
)

// maxOldContent is how much of the old layers' content is used. The index of their sequences takes 4 bytes for each 8 KiB.
const maxOldContent = 32 << 30

// unpacked is the old layers taken apart. The content of all of them counts as one file, and so does their metadata.
type unpacked struct {
	content                      joined
	decompressed, meta, recorded spool
	sequences                    *predict.Recorder
}

// unpack reads the old layers. The error is ErrUnfit if one is damaged or unsupported. The result must be closed.
func (c Codec) unpack(ctx context.Context, old []Layer, needsSequences bool) (*unpacked, error) {
	u := &unpacked{decompressed: spool{codec: c}, meta: spool{codec: c}, recorded: spool{codec: c}}
	u.sequences = predict.NewRecorder(&u.recorded)
	for _, layer := range old {
		if err := u.add(ctx, layer, needsSequences); err != nil {
			return nil, errors.Join(err, u.Close())
		}
	}
	return u, nil
}

func (u *unpacked) Close() error {
	return errors.Join(u.decompressed.Close(), u.meta.Close(), u.recorded.Close())
}

func (u *unpacked) add(ctx context.Context, layer Layer, needsSequences bool) error {
	start, room := u.content.size(), maxOldContent-u.content.size()
	if !isZstd(layer) && !IsGzip(layer) {
		u.content = append(u.content, Layer{layer, min(layer.Size, room)})
		return nil
	}
	from := u.decompressed.size
	if err := u.decompress(ctx, layer, min(maxContent(layer.Size), room)); err != nil {
		return err
	}
	size := u.decompressed.size - from
	u.content = append(u.content, Layer{io.NewSectionReader(&u.decompressed, from, size), size})
	if !needsSequences || !isZstd(layer) {
		return nil
	}
	return u.record(ctx, layer, start, start+size)
}

// decompress appends up to limit bytes of a layer's content.
func (u *unpacked) decompress(ctx context.Context, layer Layer, limit int64) error {
	source := layer.reader()
	var content io.Reader
	if isZstd(layer) {
		z, err := newDecompressor(source)
		if err != nil {
			return err
		}
		defer z.Close()
		content = z
	} else {
		z, err := gzip.NewReader(bufio.NewReaderSize(source, 64<<10))
		if err != nil {
			return cmp.Or(source.err, ErrUnfit)
		}
		content = z
	}
	buffer := make([]byte, 256<<10)
	for content = io.LimitReader(content, limit); ctx.Err() == nil; {
		n, err := content.Read(buffer)
		if _, err := u.decompressed.Write(buffer[:n]); err != nil {
			return err
		}
		if err == io.EOF {
			return nil
		} else if err != nil {
			return cmp.Or(source.err, ErrUnfit)
		}
	}
	return ctx.Err()
}

func newDecompressor(r io.Reader) (*zstd.Decoder, error) {
	return zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(zblock.MaxWindow))
}

// record appends the metadata and the sequences of a zstd layer, whose content lies between two positions.
func (u *unpacked) record(ctx context.Context, layer Layer, pos, end int64) error {
	source := layer.reader()
	blocks, meta, recorded := zblock.NewReader(source), bufio.NewWriterSize(&u.meta, 64<<10), u.sequences
	var b zblock.Block
	var header []byte
	var sequences []zblock.Sequence
	for err := error(nil); ctx.Err() == nil; pos += int64(b.Size) {
		b, header, sequences, err = blocks.Next(header[:0], sequences[:0])
		switch {
		case err == io.EOF, err == nil && pos+int64(b.Size) > end:
			return meta.Flush()
		case err != nil:
			return cmp.Or(source.err, ErrUnfit)
		}
		_, _ = meta.Write(header) // Flush reports the error
		if err := recorded.Add(pos, b); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// view reads the unpacked layers. Each has caches of its own.
type view struct {
	predict.Old
	meta *bytediff.Pages
}

func (u *unpacked) view(cacheSize int) view {
	return view{
		Content: bytediff.NewPages(u.content, u.content.size(), cacheSize), Sequences: u.sequences.Open(&u.recorded),
		meta: bytediff.NewPages(&u.meta, u.meta.size, 1<<20),
	}
}

// spool is a temporary file that is appended to. It is created when it is first needed.
type spool struct {
	codec Codec
	file  TempFile
	size  int64
}

func (s *spool) Write(p []byte) (n int, err error) {
	if len(p) == 0 {
		return 0, nil
	}
	if s.file == nil {
		if s.file, err = s.codec.newTempFile(); err != nil {
			return 0, err
		}
	}
	n, err = s.file.WriteAt(p, s.size)
	s.size += int64(n)
	return n, err
}

func (s *spool) ReadAt(p []byte, off int64) (int, error) {
	if s.file == nil {
		return 0, io.EOF
	}
	return s.file.ReadAt(p, off)
}

func (s *spool) Close() error {
	if s.file == nil {
		return nil
	}
	return s.file.Close()
}

// joined is several files as one.
type joined []Layer

func (j joined) size() (size int64) {
	for _, part := range j {
		size += part.Size
	}
	return size
}

func (j joined) ReadAt(p []byte, off int64) (n int, err error) {
	for _, part := range j {
		if want := int(max(0, min(int64(len(p)-n), part.Size-off))); want > 0 {
			got, err := part.ReadAt(p[n:n+want], off)
			n += got
			if got < want {
				return n, err
			}
		}
		off = max(0, off-part.Size)
	}
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}
