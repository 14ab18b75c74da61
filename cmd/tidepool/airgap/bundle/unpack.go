package bundle

import (
	"bufio"
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"syscall"

	"github.com/tidepool-oci/tidepool/cache/base/compressed"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/scratch"
)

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
	if compressed.Format(buffered) == "" && name != stdinName && fi.Mode()&(os.ModeNamedPipe|os.ModeSocket) == 0 {
		return nil, nil
	}
	var copied *scratch.File
	r, err := compressed.Open(buffered)
	if err == nil {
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
