package delta

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
)

// The formats of deltas. A reader of one format also reads the earlier ones.
const (
	GzipFormat = 1 // describes gzip layers, see format.go
	// UnpackedFormat describes zstd and uncompressed layers, see unpacked_format.go.
	UnpackedFormat = 2
	NewestFormat   = UnpackedFormat
)

// ErrTooLarge means that a delta would save too little to be of use.
var ErrTooLarge = errors.New("the delta is nearly as large as the layer")

// TempFile is an empty file that is deleted when it is closed.
type TempFile interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
}

// Codec makes and applies deltas. The zero value makes those of GzipFormat, and applies all.
type Codec struct {
	// Format is the newest format that the receiver reads.
	Format int
	// GivesUp makes Make return ErrTooLarge as soon as the old layers turn out to be useless.
	GivesUp bool
	// NewTempFile creates the files into which UnpackedFormat unpacks the old layers. The default is the directory for temporary files.
	NewTempFile func() (TempFile, error)
}

// Make writes the delta that gives a layer from old ones. The same layers give the same bytes.
//
// The error is ErrUnfit, ErrTooLarge, or that of ctx, w, a layer or a temporary file. Memory is bounded by 300 MB.
func (c Codec) Make(ctx context.Context, w io.Writer, layer io.ReaderAt, target Target, old []Layer) (err error) {
	defer failOnPanic(&err, ErrUnfit)
	if c.GivesUp {
		p := &progress{layer: layer, out: w, size: target.Size}
		layer, w = p, p
	}
	if c.Format < UnpackedFormat || IsGzip(Layer{layer, target.Size}) {
		return makeGzip(ctx, w, layer, target, old)
	}
	return c.makeUnpacked(ctx, w, layer, target, old)
}

// Apply writes the layer that a delta describes, while the delta is read. old are the layers that it was made from, in the same
// order. It writes no more than the layer's size, and only bytes that match the delta's checksums. A forged delta can have matching
// ones, so the caller must verify the digest.
//
// The error is ErrDamaged, or that of ctx, w, the delta's reader, an old layer or a temporary file. Memory in use stays below 100 MB, and the
// time is bounded by the sizes of the layers.
func (c Codec) Apply(ctx context.Context, w io.Writer, delta io.Reader, target Target, old []Layer) (err error) {
	defer failOnPanic(&err, ErrDamaged)
	return c.apply(ctx, w, delta, target, old)
}

func (c Codec) apply(ctx context.Context, w io.Writer, delta io.Reader, target Target, old []Layer) error {
	source := &errorKeeper{Reader: delta}
	in := bufio.NewReaderSize(source, 32<<10)
	for format := GzipFormat; format <= NewestFormat; format++ {
		want := preamble(format, target)
		if got, _ := in.Peek(len(want)); !bytes.Equal(got, want) {
			continue
		}
		_, _ = in.Discard(len(want)) // they are in the buffer
		apply := applyGzip
		if format == UnpackedFormat {
			apply = c.applyUnpacked
		}
		err := apply(ctx, w, in, target, old)
		if errors.Is(err, ErrDamaged) {
			return cmp.Or(source.err, err)
		}
		return err
	}
	return cmp.Or(source.err, ErrDamaged)
}

// failOnPanic turns a panic into an error. The parsers read bytes from strangers, and a bug in one must not stop the server.
func failOnPanic(err *error, kind error) {
	if v := recover(); v != nil {
		*err = fmt.Errorf("%w: %v", kind, v)
	}
}

// errorKeeper remembers why a reader has failed, which is not the fault of its bytes.
type errorKeeper struct {
	io.Reader
	err error
}

func (r *errorKeeper) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if err != nil && err != io.EOF {
		r.err = err
	}
	return n, err
}

const (
	// maxPercent is the size of the largest useful delta, compared with its layer.
	maxPercent = 90
	// minSample is how much of a layer is read before a delta is given up. It is also a quarter of the layer at least, because new files
	// may come first.
	minSample = 4 << 20
)

// progress compares the size of a delta with how much of its layer was read.
type progress struct {
	layer               io.ReaderAt
	out                 io.Writer
	size, read, written int64
}

func (p *progress) ReadAt(b []byte, off int64) (int, error) {
	p.read = min(max(p.read, off+int64(len(b))), p.size)
	return p.layer.ReadAt(b, off)
}

func (p *progress) Write(b []byte) (int, error) {
	if p.written += int64(len(b)); p.written*100 > min(max(p.read, p.size/4, minSample), p.size)*maxPercent {
		return 0, ErrTooLarge
	}
	return p.out.Write(b)
}

// osTempFile is a TempFile in the directory for temporary files.
type osTempFile struct{ *os.File }

func (f osTempFile) Close() error { return errors.Join(f.File.Close(), os.Remove(f.Name())) }

func (c Codec) newTempFile() (TempFile, error) {
	if c.NewTempFile != nil {
		return c.NewTempFile()
	}
	f, err := os.CreateTemp("", "tidepool-delta-")
	if err != nil {
		return nil, err
	}
	return osTempFile{f}, nil
}
