package bundle

import (
	"bufio"
	"cmp"
	"compress/bzip2"
	"compress/gzip"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/klauspost/compress/zstd"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/scratch"
)

type decompressor func(io.Reader) (io.Reader, error)

// packings are the beginnings of compressed files, and what reads them.
var packings = []struct {
	magic, name string
	open        decompressor // nil: it cannot be read here
}{
	{"\x1f\x8b", "gzip", func(r io.Reader) (io.Reader, error) { return gzip.NewReader(r) }},
	{"\x28\xb5\x2f\xfd", "zstd", openZstd},
	{"\x50\x2a\x4d\x18", "zstd", openZstd}, // pzstd begins with a skippable frame
	{"BZh", "bzip2", func(r io.Reader) (io.Reader, error) { return bzip2.NewReader(r), nil }},
	{"\xfd7zXZ", "xz", nil},
	{"\x04\x22\x4d\x18", "lz4", nil},
	{"\x02\x21\x4c\x18", "lz4", nil},
	{"PK\x03\x04", "zip", nil},
}

// maxWindow is the memory that a zstd archive may ask for, in bytes: that of zstd --long=31.
const maxWindow = 2 << 30

func openZstd(r io.Reader) (io.Reader, error) {
	return zstd.NewReader(r, zstd.WithDecoderMaxMemory(maxWindow), zstd.WithDecoderMaxWindow(maxWindow), zstd.WithDecoderConcurrency(1))
}

// packing returns the index in packings for a file that begins so; -1: it is not compressed.
func packing(first []byte) int {
	for i, p := range packings {
		if strings.HasPrefix(string(first), p.magic) {
			return i
		}
	}
	return -1
}

// stdinName is the name of the archive on standard input.
const stdinName = "-"

// unpack returns an uncompressed copy of a file, or nil if the file can be read where it lies. An archive is read in any order, which
// neither compressed files nor pipes allow.
func unpack(ctx context.Context, name string, trusted []ed25519.PublicKey) (*scratch.File, error) {
	f := os.Stdin
	if name != stdinName {
		var err error
		if f, err = os.Open(name); err != nil {
			return nil, nil // it is reported where it is opened
		}
		defer func() { _ = f.Close() }()
	}
	fi, err := f.Stat()
	if err != nil || fi.IsDir() {
		return nil, err
	}
	if name == stdinName && fi.Mode()&os.ModeCharDevice != 0 {
		return nil, errors.New("nothing is piped to standard input: specify a file, or use docker save IMAGE | tidepool import -")
	}
	buffered := bufio.NewReader(f)
	first, _ := buffered.Peek(8) // a short file is not compressed
	switch i := packing(first); {
	case i < 0 && name != stdinName && fi.Mode()&(os.ModeNamedPipe|os.ModeSocket) == 0:
		return nil, nil
	case i < 0:
		return copyOf(ctx, buffered, trusted)
	case packings[i].open == nil:
		return nil, fmt.Errorf("it is compressed with %s, which import cannot read: run un%[1]s first", packings[i].name)
	default:
		return decompress(ctx, buffered, packings[i].open, trusted)
	}
}

func decompress(ctx context.Context, packed io.Reader, open decompressor, trusted []ed25519.PublicKey) (copied *scratch.File, err error) {
	r, err := open(packed)
	if err == nil {
		if closer, ok := r.(interface{ Close() }); ok { // that of zstd
			defer closer.Close()
		}
		copied, err = copyOf(ctx, r, trusted)
	}
	if errors.Is(err, io.ErrUnexpectedEOF) {
		err = fmt.Errorf("%w in the middle of its compressed data: copy it again", errTruncated)
	}
	return copied, err
}

// copyOf copies an archive into a temporary file. With trusted keys it copies only as much as one of them has signed, so that a small file
// from elsewhere cannot fill the disk. Opening the copy then says what is wrong with it.
func copyOf(ctx context.Context, r io.Reader, trusted []ed25519.PublicKey) (*scratch.File, error) {
	to, err := scratch.Create(ctx, "tidepool-import-")
	if err != nil {
		return nil, err
	}
	c := &lazyCopy{ctx: ctx, from: r, to: to}
	end := int64(math.MaxInt64)
	if len(trusted) > 0 {
		end = signedSize(c, trusted) + 1 // one more shows whether anything follows
	}
	c.extendTo(end)
	switch err = c.err; {
	case err == nil, errors.Is(err, io.EOF):
		return to, nil
	case errors.Is(err, syscall.ENOSPC):
		err = fmt.Errorf("there is not enough space to unpack it in %s: set TMPDIR to a directory on a larger disk", filepath.Dir(to.Name()))
	}
	return nil, errors.Join(err, to.Discard())
}

// maxHead is more than the five files before a bundle's objects can take.
const maxHead = 6 * maxHeadFile

// signedSize returns the size of a bundle that a trusted key has signed, and 0 for any other file.
func signedSize(r io.ReaderAt, trusted []ed25519.PublicKey) int64 {
	list, h, err := readList(io.NewSectionReader(r, 0, maxHead))
	if err != nil || checkSignature(list, h.list, h.signature, trusted) != nil {
		return 0
	}
	_, size := list.entries(h.size)
	return size
}

// lazyCopy copies a stream into a file as far as it is read.
type lazyCopy struct {
	ctx  context.Context
	from io.Reader
	to   *scratch.File
	size int64
	err  error // that ended the copying
}

func (c *lazyCopy) extendTo(end int64) {
	for c.err == nil && c.size < end {
		n, err := io.CopyN(c.to, c.from, min(end-c.size, copyBuffer))
		c.size += n
		c.err = cmp.Or(err, context.Cause(c.ctx))
	}
}

func (c *lazyCopy) ReadAt(b []byte, off int64) (int, error) {
	c.extendTo(off + int64(len(b)))
	return c.to.ReadAt(b, off)
}
