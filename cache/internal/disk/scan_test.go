package disk

import (
	"testing"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// TestHoldsDuringScan checks that stored content is found at each moment of the scan at the start, also at its end.
func TestHoldsDuringScan(t *testing.T) {
	t.Parallel()
	dir, data := t.TempDir(), []byte("stored before the start")
	d, err := OpenStore(dir, 1<<20, OS{}, zap.NewNop())
	if err == nil {
		err = d.StoreBytes(content.Sum(data), data, Kept)
	}
	if err != nil {
		t.Fatal(err)
	}
	d.CommitOnce()
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	for range 50 {
		d, err := OpenStore(dir, 1<<20, OS{}, zap.NewNop())
		if err != nil {
			t.Fatal(err)
		}
		done := make(chan struct{})
		go func() {
			defer close(done)
			d.Scan(t.Context())
		}()
		for !d.Scanned.Load() {
			if !d.Holds(content.Sum(data)) {
				t.Fatal("not found")
			}
		}
		<-done
		if err := d.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestPeekBeforeScan(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	data := []byte("stored before the start")
	d, err := OpenStore(dir, 1<<20, OS{}, zap.NewNop())
	if err == nil {
		err = d.StoreBytes(content.Sum(data), data, Kept)
	}
	if err == nil {
		d.CommitOnce()
		err = d.Close()
	}
	if err == nil {
		d, err = OpenStore(dir, 1<<20, OS{}, zap.NewNop())
	}
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	file, ok := d.Peek(content.Sum(data))
	if !ok {
		t.Fatal("Peek does not find a stored file before the scan, want it found")
	}
	_ = file.Close()
}

// TestZeroDigestDuringTheScan looks up the digest that callers pass when they know no manifest, while lookups still go to the file system.
func TestZeroDigestDuringTheScan(t *testing.T) {
	d, err := OpenStore(t.TempDir(), 1<<20, OS{}, zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	d.Scanned.Store(false)
	if _, ok := d.Peek(content.Digest{}); ok {
		t.Error("the zero digest is stored")
	}
}
