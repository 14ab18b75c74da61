package origintest

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// pack makes a layer, and the digest of its tar as configs list it.
func (l Layer) pack(seed uint64) (c *Content, diff content.Digest) {
	if l.Form == Raw {
		c = Synthetic(seed, l.Size)
		return c, c.Digest()
	}
	var buf bytes.Buffer
	buf.Grow(int(l.Size + l.Size/64 + 8<<10)) // the noise, its frames, and the tar's headers
	packer := l.Form.writer(&buf)
	sum := sha256.New()
	// Writing to memory cannot fail.
	_ = archive(io.MultiWriter(sum, packer), seed, l.Size)
	_ = packer.Close()
	return Bytes(buf.Bytes()), content.SHA256([sha256.Size]byte(sum.Sum(nil)))
}

// writer packs what goes into it. Noise does not become smaller, so no time is spent on trying.
func (f Form) writer(w io.Writer) io.WriteCloser {
	switch f {
	case TarGzip:
		z, _ := gzip.NewWriterLevel(w, gzip.NoCompression) // the level exists
		return z
	case TarZstd:
		return newStored(w)
	default:
		return plain{w}
	}
}

// stored writes zstd without compression (RFC 8878, sections 3.1.1.1 and 3.1.1.2). The library's encoder would take 200 KB of the
// program, for tidepool demo.
type stored struct{ io.Writer }

const (
	zstdHeader = "\x28\xb5\x2f\xfd\x00\x38" // a frame of unknown size, with a window of 128 KiB
	zstdBlock  = 128 << 10                  // the largest block
)

func newStored(w io.Writer) stored {
	_, _ = io.WriteString(w, zstdHeader) // writing to memory cannot fail
	return stored{w}
}

func (s stored) Write(b []byte) (n int, err error) {
	for n < len(b) && err == nil {
		part := b[n:min(len(b), n+zstdBlock)]
		err = s.block(part, 0)
		n += len(part)
	}
	return n, err
}

func (s stored) Close() error { return s.block(nil, 1) }

// block writes a block as it is. last is 1 for the last one.
func (s stored) block(b []byte, last int) error {
	head := last | len(b)<<3
	_, err := s.Writer.Write(append([]byte{byte(head), byte(head >> 8), byte(head >> 16)}, b...))
	return err
}

type plain struct{ io.Writer }

func (plain) Close() error { return nil }

// archive writes a tar of a directory and a file with size bytes of noise.
func archive(w io.Writer, seed uint64, size int64) error {
	t := tar.NewWriter(w)
	dir := &tar.Header{Typeflag: tar.TypeDir, Name: "data/", Mode: 0o755, ModTime: created}
	file := &tar.Header{
		Typeflag: tar.TypeReg, Name: fmt.Sprintf("data/%016x", seed), Mode: 0o644, ModTime: created, Size: size,
	}
	if err := errors.Join(t.WriteHeader(dir), t.WriteHeader(file)); err != nil {
		return err
	}
	if _, err := io.Copy(t, io.NewSectionReader(newNoise(seed, size), 0, size)); err != nil {
		return err
	}
	return t.Close()
}
