package main

import (
	"archive/tar"
	"bufio"
	"cmp"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/klauspost/compress/flate"
)

var compressorNames = []string{"go", "pgzip", "zlib", "estargz", "zstd-go", "zstd-3", "zstd-19", "zstd-chunked", "none"}

var compressors = map[string]func(to io.Writer, from *os.File) error{
	"go": goGzip, "pgzip": pgzip, "zlib": zlib, "estargz": estargz,
	"zstd-go": goZstd, "zstd-3": referenceZstd("-3"), "zstd-19": referenceZstd("-19"), "zstd-chunked": zstdChunked, "none": uncompressed,
}

func (o options) tar(name string, version int) string {
	return filepath.Join(o.layers, name, fmt.Sprintf("%d.tar", version))
}

// layer returns the file of a compressed layer. It is made once.
func (o options) layer(name string, version int, compressor string) (string, error) {
	file := filepath.Join(o.layers, name, fmt.Sprintf("%d.%s", version, compressor))
	if _, err := os.Stat(file); err == nil {
		return file, nil
	}
	from, err := os.Open(o.tar(name, version))
	if err != nil {
		return "", err
	}
	defer from.Close()
	to, err := os.Create(file + ".part")
	if err != nil {
		return "", err
	}
	w := bufio.NewWriter(to)
	if err := cmp.Or(compressors[compressor](w, from), w.Flush(), to.Close()); err != nil {
		return "", err
	}
	return file, os.Rename(to.Name(), file)
}

// goGzip compresses as docker and BuildKit do.
func goGzip(to io.Writer, from *os.File) error {
	w := gzip.NewWriter(to)
	_, err := io.Copy(w, from)
	return cmp.Or(err, w.Close())
}

// zlib compresses at level 6, as Python and Java do.
func zlib(to io.Writer, from *os.File) error {
	cmd := exec.Command("python3", "-c", `import gzip, shutil, sys
with gzip.GzipFile("", "wb", 6, sys.stdout.buffer, 0) as to: shutil.copyfileobj(sys.stdin.buffer, to)`)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = from, to, os.Stderr
	return cmd.Run()
}

// pgzip compresses in the way of github.com/klauspost/pgzip, which podman, buildah and skopeo use: each MiB apart, with the end of the one
// before as its dictionary.
func pgzip(to io.Writer, from *os.File) error {
	const tail = 16 << 10
	if _, err := io.WriteString(to, "\x1f\x8b\x08\x00\x00\x00\x00\x00\x00\xff"); err != nil {
		return err
	}
	w, err := flate.NewWriter(to, flate.DefaultCompression)
	var sum, size uint32
	var dictionary []byte
	for block, isLast := make([]byte, 1<<20), false; err == nil && !isLast; {
		n, failed := io.ReadFull(from, block)
		if isLast = failed != nil; isLast && failed != io.EOF && failed != io.ErrUnexpectedEOF {
			return failed
		}
		w.ResetDict(to, dictionary)
		_, err = w.Write(block[:n])
		err = cmp.Or(err, w.Flush())
		sum, size = crc32.Update(sum, crc32.IEEETable, block[:n]), size+uint32(n)
		dictionary = append([]byte(nil), block[max(0, n-tail):n]...)
	}
	return cmp.Or(err, w.Close(), binary.Write(to, binary.LittleEndian, []uint32{sum, size}))
}

// estargz compresses in the way of eStargz: at level 9, with a gzip member for each file and for each 4 MiB of it. The table of contents is
// left out.
func estargz(to io.Writer, from *os.File) error {
	const chunk = 4 << 20
	w, err := gzip.NewWriterLevel(to, gzip.BestCompression)
	if err != nil {
		return err
	}
	for files := tar.NewReader(io.TeeReader(from, w)); ; {
		h, err := files.Next()
		if errors.Is(err, io.EOF) {
			return w.Close()
		} else if err != nil {
			return err
		}
		for left := h.Size; left > 0; left -= chunk {
			if err := w.Close(); err != nil {
				return err
			}
			w.Reset(to)
			if _, err := io.CopyN(io.Discard, files, min(left, chunk)); err != nil {
				return err
			}
		}
	}
}
