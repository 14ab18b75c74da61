package resolver

import (
	"bytes"
	"context"
	"errors"
	"io"
	"testing"
)

// zeros is a Store whose blobs all consist of this many zeros.
type zeros struct {
	Store
	size int64
}

func (z zeros) Blob(context.Context, Request) (Blob, error) { return z, nil }
func (z zeros) Close() error                                { return nil }
func (z zeros) Prove(context.Context) error                 { return nil }

func (z zeros) SendRange(_ context.Context, w io.Writer, _, _ int64) error {
	_, err := io.Copy(w, io.LimitReader(bytes.NewReader(make([]byte, z.size)), z.size)) // in pieces, as a download arrives
	return err
}

// TestLargeSignature checks that content is not read into memory that is much larger than a signature, whatever a manifest says.
func TestLargeSignature(t *testing.T) {
	for size, want := range map[int64]error{maxSignature: nil, maxSignature + 1: errTooLarge} {
		r := &Resolver{store: zeros{size: size}}
		if data, err := r.readBlob(t.Context(), Request{}); !errors.Is(err, want) || want == nil && int64(len(data)) != size {
			t.Errorf("a blob of %d bytes: read %d bytes with the error %v, want %v", size, len(data), err, want)
		}
	}
}
