package admit

import (
	"bytes"
	"errors"
	"io"
	"testing"
)

// TestLargeSignature checks that content is not read into memory that is much larger than a signature, whatever a manifest says.
// Guards against CVE-2024-29902.
func TestLargeSignature(t *testing.T) {
	for size, want := range map[int64]error{maxSignature: nil, maxSignature + 1: errTooLarge} {
		sendZeros := func(w io.Writer) error {
			_, err := io.Copy(w, io.LimitReader(bytes.NewReader(make([]byte, size)), size)) // in pieces, as a download arrives
			return err
		}
		if data, err := readSignature(sendZeros); !errors.Is(err, want) || want == nil && int64(len(data)) != size {
			t.Errorf("a blob of %d bytes: read %d bytes with the error %v, want %v", size, len(data), err, want)
		}
	}
}
