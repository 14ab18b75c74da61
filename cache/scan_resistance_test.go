package cache

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// missing returns how many of these blobs are not stored.
func missing(c *Cache, refs []Ref) (n int) {
	for _, ref := range refs {
		if !c.Holds(ref.Digest) {
			n++
		}
	}
	return n
}

// TestOneOffContent pulls some layers again and again while other content comes and goes, and then many blobs once. These must
// replace each other and not the layers, also after a restart.
func TestOneOffContent(t *testing.T) {
	raceOnlyInShort(t)
	const size = 256 << 10
	for _, restarts := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			h, o := newFakeRegistry(), Options{Dir: t.TempDir(), Disk: 8 * size, ScrubRate: -1}
			c := mustOpen(t, h, o)
			pullNew := func(seed uint64, times int) Ref {
				data := randomBytes(seed, size)
				ref := h.addBlob("docker.io", "library/a", data)
				for range times {
					if err := read(t.Context(), c, ref, 0, -1, data); err != nil {
						t.Fatal(err)
					}
				}
				time.Sleep(settleTime)
				return ref
			}
			var layers []Ref
			for seed := range uint64(6) {
				layers = append(layers, pullNew(seed, 4))
			}
			for seed := range uint64(12) {
				pullNew(50+seed, 1)
				for _, layer := range layers {
					b, err := c.Open(t.Context(), layer, Whole)
					if err != nil {
						t.Fatal(err)
					}
					_ = b.Close()
				}
			}
			if restarts {
				mustClose(t, c)
				c = mustOpen(t, h, o)
				time.Sleep(settleTime)
			}
			for seed := range uint64(40) {
				last := pullNew(100+seed, 1)
				if !c.Holds(last.Digest) {
					t.Fatalf("restart %t: new content is not stored", restarts)
				}
			}
			if n := missing(c, layers); n > 0 {
				t.Errorf("restart %t: %d layers were evicted", restarts, n)
			}
			mustClose(t, c)
		})
	}
}

// TestLargeOneOff pulls a blob that needs most of the disk, completely and in parts as ollama does. All other content must stay
// until somebody requests the blob again.
func TestLargeOneOff(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	const size, large = 1 << 20, 12 << 20
	for _, part := range []int64{large, large / 4} {
		synctest.Test(t, func(t *testing.T) {
			h := newFakeRegistry()
			c := mustOpen(t, h, Options{Dir: t.TempDir(), Disk: 16 * size, ScrubRate: -1})
			var layers []Ref
			for seed := range uint64(14) {
				data := randomBytes(seed, size)
				layers = append(layers, h.addBlob("docker.io", "library/a", data))
				if err := read(t.Context(), c, layers[seed], 0, -1, data); err != nil {
					t.Fatal(err)
				}
			}
			time.Sleep(settleTime)
			data := randomBytes(99, large)
			model := h.addBlob("docker.io", "library/model", data)
			pullModel := func() {
				for off := int64(0); off < large; off += part {
					n := part
					if n == large {
						n = -1
					}
					if err := read(t.Context(), c, model, off, n, data); err != nil {
						t.Fatal(err)
					}
				}
				time.Sleep(settleTime)
			}
			pullModel()
			if n := missing(c, layers); n > 0 || c.Holds(model.Digest) {
				t.Errorf("parts of %d: %d of %d layers were evicted", part, n, len(layers))
			}
			if got := h.bytes(model.Digest); got != large {
				t.Errorf("parts of %d: %d bytes fetched, want %d", part, got, large)
			}
			pullModel()
			if !c.Holds(model.Digest) {
				t.Errorf("parts of %d: not stored at the second request", part)
			}
			mustClose(t, c)
		})
	}
}
