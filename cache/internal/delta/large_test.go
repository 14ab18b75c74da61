package delta

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// largeLayer is a layer that needs no disk: gzip members of one size, most of them of random bytes that are stored.
type largeLayer struct {
	version int
	text    []byte // a compressed member
	number  int64
	member  []byte // the last one that was read
}

const largeMember = 1 << 20

func (l *largeLayer) memberAt(number int64) []byte {
	if l.member != nil && l.number == number {
		return l.member
	}
	random := rand.NewPCG(uint64(number), 0)
	if number%500 == 499 {
		random.Seed(uint64(number), uint64(l.version))
	}
	const trailer, blockHeader = 8, 5
	m := append(append(l.member[:0], l.text...), l.text[:10]...)
	for left := largeMember - len(m) - trailer; left > 0; {
		n, final := min(left-blockHeader, 60_000), byte(0)
		if left -= n + blockHeader; left == 0 {
			final = 1
		}
		m = append(append(m, final, byte(n), byte(n>>8), ^byte(n), ^byte(n>>8)), make([]byte, n)...)
		for rest := m[len(m)-n:]; len(rest) >= 8; rest = rest[8:] {
			binary.LittleEndian.PutUint64(rest, random.Uint64())
		}
	}
	l.number, l.member = number, append(m, make([]byte, trailer)...)
	return l.member
}

func (l *largeLayer) ReadAt(p []byte, off int64) (n int, err error) {
	for n < len(p) {
		at := off + int64(n)
		n += copy(p[n:], l.memberAt(at / largeMember)[at%largeMember:])
	}
	return n, nil
}

// heapWatcher finds the most memory that is in use while it is written to.
type heapWatcher struct {
	io.Writer
	writes int
	most   uint64
}

func (w *heapWatcher) Write(p []byte) (int, error) {
	if w.writes++; w.writes < 50 || w.writes%1000 == 0 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		w.most = max(w.most, m.HeapAlloc)
	}
	return w.Writer.Write(p)
}

func TestLayerOfTenGigabytes(t *testing.T) {
	if os.Getenv("TIDEPOOL_LONG") == "" {
		t.Skip("takes minutes: set TIDEPOOL_LONG=1")
	}
	const size = 10 << 30
	text := origintest.LayerVersion(9, 0, 50_000)
	old, layer := []Layer{{&largeLayer{text: text}, size}}, &largeLayer{version: 1, text: text}
	target := Target{content.Sum(nil), size}
	var delta bytes.Buffer
	making := &heapWatcher{Writer: &delta}
	if err := (Codec{}).Make(t.Context(), making, layer, target, old); err != nil {
		t.Fatal(err)
	}
	want, got := crc32.NewIEEE(), crc32.NewIEEE() // a digest would take most of the time
	applying, deltaSize := &heapWatcher{Writer: got}, uint64(delta.Len())
	if err := (Codec{}).Apply(t.Context(), applying, &delta, target, old); err != nil {
		t.Fatal(err)
	}
	if _, err := io.Copy(want, io.NewSectionReader(layer, 0, size)); err != nil || !bytes.Equal(got.Sum(nil), want.Sum(nil)) {
		t.Errorf("another layer came back: %v", err)
	}
	buffer := uint64(delta.Cap())
	t.Logf("delta %d, memory to make %d, to apply %d, each with a buffer of up to %d", deltaSize, making.most, applying.most, buffer)
	if deltaSize > size/100 || making.most > 150e6+buffer || applying.most > 20e6+buffer {
		t.Error("the delta or the memory is too large")
	}
}

// largeZstd is largeLayer for zstd: a compressed frame and one of random bytes, again and again.
type largeZstd struct {
	version int
	text    []byte // a compressed frame
	number  int64
	frames  []byte // the last ones that were read
}

func (l *largeZstd) ReadAt(p []byte, off int64) (n int, err error) {
	for n < len(p) {
		at := off + int64(n)
		if number := at / largeMember; l.frames == nil || l.number != number {
			l.make(number)
		}
		n += copy(p[n:], l.frames[at%largeMember:])
	}
	return n, nil
}

func (l *largeZstd) make(number int64) {
	random := rand.NewPCG(uint64(number), 0)
	if number%500 == 499 {
		random.Seed(uint64(number), uint64(l.version))
	}
	const blockHeader = 3
	b := append(append(l.frames[:0], l.text...), "\x28\xb5\x2f\xfd\x00\x68"...) // with a window of 8 MiB
	for left := largeMember - len(b); left > 0; {
		n := min(left-blockHeader, 100_000)
		header := n << 3
		if left -= n + blockHeader; left == 0 {
			header |= 1
		}
		b = append(append(b, byte(header), byte(header>>8), byte(header>>16)), make([]byte, n)...)
		for rest := b[len(b)-n:]; len(rest) >= 8; rest = rest[8:] {
			binary.LittleEndian.PutUint64(rest, random.Uint64())
		}
	}
	l.number, l.frames = number, b
}

// memoryWatcher finds the most memory that the process has had from the system while it is written to. That includes garbage.
type memoryWatcher struct {
	io.Writer
	most uint64
}

func (w *memoryWatcher) Write(p []byte) (int, error) {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	w.most = max(w.most, m.Sys-m.HeapReleased)
	return w.Writer.Write(p)
}

func TestZstdLayerOfFiveGigabytes(t *testing.T) {
	if os.Getenv("TIDEPOOL_LONG") == "" {
		t.Skip("takes minutes, and 6 GB of temporary files: set TIDEPOOL_LONG=1")
	}
	const size = 5 << 30
	text := func(version int) []byte { return zstdOf(origintest.FilesVersion(9, version, 50_000)) }
	old, layer := []Layer{{&largeZstd{text: text(0)}, size}}, &largeZstd{version: 1, text: text(1)}
	target, codec := Target{content.Sum(nil), size}, Codec{Format: NewestFormat}
	delta, err := os.Create(filepath.Join(t.TempDir(), "delta"))
	if err != nil {
		t.Fatal(err)
	}
	defer delta.Close()
	debug.FreeOSMemory()
	making := &memoryWatcher{Writer: delta}
	if err := codec.Make(t.Context(), making, layer, target, old); err != nil {
		t.Fatal(err)
	}
	deltaSize, _ := delta.Seek(0, io.SeekCurrent)
	want, got := crc32.NewIEEE(), crc32.NewIEEE() // a digest would take most of the time
	debug.FreeOSMemory()
	applying := &memoryWatcher{Writer: got}
	if err := codec.Apply(t.Context(), applying, io.NewSectionReader(delta, 0, deltaSize), target, old); err != nil {
		t.Fatal(err)
	}
	if _, err := io.Copy(want, io.NewSectionReader(layer, 0, size)); err != nil || !bytes.Equal(got.Sum(nil), want.Sum(nil)) {
		t.Errorf("another layer came back: %v", err)
	}
	t.Logf("delta %d, memory to make %d, to apply %d", deltaSize, making.most, applying.most)
	if deltaSize > size/100 || making.most > 300e6 || applying.most > 100e6 {
		t.Error("want a delta of 1% at most, made in 300 MB and applied in 100 MB")
	}
}
