// Package compressed reads files that users may have compressed: archives and rotated logs.
package compressed

import (
	"bufio"
	"bytes"
	"compress/bzip2"
	"compress/gzip"
	"fmt"
	"io"

	"github.com/klauspost/compress/zstd"
)

var formats = map[string]string{
	"\x1f\x8b": "gzip", "BZh": "bzip2", "\xfd7zXZ": "xz", "\x04\x22\x4d\x18": "lz4", "\x02\x21\x4c\x18": "lz4", "PK\x03\x04": "zip",
	"\x28\xb5\x2f\xfd": "zstd", "\x50\x2a\x4d\x18": "zstd", // pzstd begins with a skippable frame
}

// Format returns the name of the compression of what r is about to read, or "" if there is none.
func Format(r *bufio.Reader) string {
	first, _ := r.Peek(8) // a short file is not compressed
	for magic, name := range formats {
		if bytes.HasPrefix(first, []byte(magic)) {
			return name
		}
	}
	return ""
}

// maxWindow is the memory that a zstd file may ask for: that of zstd --long=31.
const maxWindow = 2 << 30

// Open returns the uncompressed content of r.
func Open(r *bufio.Reader) (io.Reader, error) {
	switch format := Format(r); format {
	case "":
		return r, nil
	case "gzip":
		return gzip.NewReader(r)
	case "bzip2":
		return bzip2.NewReader(r), nil
	case "zstd": // without concurrency, the decoder needs no closing
		return zstd.NewReader(r, zstd.WithDecoderMaxMemory(maxWindow), zstd.WithDecoderMaxWindow(maxWindow), zstd.WithDecoderConcurrency(1))
	default:
		return nil, fmt.Errorf("it is compressed with %s, which tidepool cannot read: run un%[1]s first", format)
	}
}
