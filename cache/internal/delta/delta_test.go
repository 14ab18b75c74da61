package delta

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"testing/iotest"

	othergzip "github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func layersOf(all ...[]byte) (layers []Layer) {
	for _, data := range all {
		layers = append(layers, Layer{bytes.NewReader(data), int64(len(data))})
	}
	return layers
}

func targetOf(layer []byte) Target { return Target{content.Sum(layer), int64(len(layer))} }

func makeDelta(layer []byte, old ...[]byte) ([]byte, error) {
	var delta bytes.Buffer
	err := Codec{}.Make(context.Background(), &delta, bytes.NewReader(layer), targetOf(layer), layersOf(old...))
	return delta.Bytes(), err
}

func applyDelta(delta []byte, target Target, old ...[]byte) ([]byte, error) {
	var layer bytes.Buffer
	err := Codec{}.apply(context.Background(), &layer, bytes.NewReader(delta), target, layersOf(old...))
	return layer.Bytes(), err
}

// roundTrip returns the delta, which it has shown to give the layer.
func roundTrip(t testing.TB, layer []byte, old ...[]byte) []byte {
	t.Helper()
	delta, err := makeDelta(layer, old...)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := applyDelta(delta, targetOf(layer), old...); err != nil || !bytes.Equal(got, layer) {
		t.Fatalf("got %d bytes of %d: %v", len(got), len(layer), err)
	}
	return delta
}

type compressor interface {
	io.WriteCloser
	Flush() error
}

// compress writes data in parts. After each it flushes, as pgzip does, or begins a new member, as eStargz does.
func compress(data []byte, part int, members bool, open func(io.Writer) compressor) []byte {
	var out bytes.Buffer
	w := open(&out)
	for p := range slices.Chunk(data, part) {
		_, _ = w.Write(p)
		switch {
		case len(p) < part:
		case members:
			_ = w.Close()
			w = open(&out)
		default:
			_ = w.Flush()
		}
	}
	_ = w.Close()
	return out.Bytes()
}

func level(n int) func(io.Writer) compressor {
	return func(to io.Writer) compressor { w, _ := gzip.NewWriterLevel(to, n); return w }
}

func otherLevel(n int) func(io.Writer) compressor {
	return func(to io.Writer) compressor { w, _ := othergzip.NewWriterLevel(to, n); return w }
}

func gzipped(data []byte, n int) []byte { return compress(data, 1<<30, false, level(n)) }

func TestSmallChangeGivesSmallDelta(t *testing.T) {
	old, changed := origintest.FilesVersion(1, 0, 1<<20), origintest.FilesVersion(1, 1, 1<<20)
	for name, open := range map[string]func(io.Writer) compressor{
		"default": level(6), "stored": level(0), "only Huffman": level(gzip.HuffmanOnly), "klauspost": otherLevel(5),
	} {
		layer := compress(changed, 1<<30, false, open)
		if delta := roundTrip(t, layer, compress(old, 1<<30, false, open)); len(delta) > len(layer)/10 {
			t.Errorf("%s: %d bytes for a layer of %d", name, len(delta), len(layer))
		}
	}
}

func TestSameLayersGiveSameDelta(t *testing.T) {
	old, layer := origintest.LayerVersion(1, 0, 1<<20), origintest.LayerVersion(1, 3, 1<<20)
	if !bytes.Equal(roundTrip(t, layer, old), roundTrip(t, layer, old)) {
		t.Error("the deltas differ")
	}
}

// Exported files have deltas. These files must never be made again.
func TestDeltaOfFirstVersion(t *testing.T) {
	var files [3][]byte
	for i, name := range []string{"old.gz", "new.gz", "delta"} {
		var err error
		if files[i], err = os.ReadFile("testdata/version1/" + name); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := applyDelta(files[2], targetOf(files[1]), files[0]); err != nil || !bytes.Equal(got, files[1]) {
		t.Errorf("got %d bytes: %v", len(got), err)
	}
}

// Whatever the content, its changes and the compressors are, the layer comes back.
func TestAnyPairComesBack(t *testing.T) {
	testenv.Extended(t)
	for seed := range uint64(40) {
		random := rand.New(rand.NewPCG(seed, 1))
		parts := make([][]byte, 1+random.IntN(12))
		for i := range parts {
			switch size := random.IntN(1 << random.IntN(17)); random.IntN(4) {
			case 0:
				parts[i] = make([]byte, size)
			case 1:
				parts[i] = make([]byte, size)
				_, _ = rand.NewChaCha8([32]byte{byte(seed), byte(i)}).Read(parts[i])
			default:
				parts[i] = origintest.FilesVersion(random.Uint64N(3), random.IntN(5), size)
			}
		}
		anyLayer := func() []byte {
			var data []byte
			for range parts {
				data = append(data, parts[random.IntN(len(parts))]...)
			}
			open := []func(int) func(io.Writer) compressor{level, otherLevel}[random.IntN(2)](random.IntN(12) - 2)
			return compress(data, 4000<<random.IntN(8), random.IntN(2) == 0, open)
		}
		old := make([][]byte, random.IntN(4))
		for i := range old {
			old[i] = anyLayer()
		}
		roundTrip(t, anyLayer(), old...)
	}
}

func TestOddGzipFiles(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	text := origintest.FilesVersion(2, 0, 100_000)
	plain := gzipped(text, 6)
	const header, trailer = "\x1f\x8b\x08\x00\x00\x00\x00\x00\x00\xff", "CRC.SIZE"
	named := compress(text, 1<<30, false, func(to io.Writer) compressor {
		w := gzip.NewWriter(to)
		w.Name, w.Comment, w.Extra = string(bytes.Repeat([]byte("n"), 9000)), "comment", make([]byte, 65535)
		return w
	})
	var long writer // one block with the fixed codes, and more tokens than a batch
	long.putBits([]byte(header), 8*len(header))
	long.beginBlock([]byte{1 | fixed<<1}, 3)
	for range 2*batchSize/len(text) + 1 {
		tokens := make([]token, len(text))
		widen(tokens, text)
		long.write(tokens)
	}
	long.endBlock()
	long.put(0, 7)
	for name, layer := range map[string][]byte{
		"empty":                 gzipped(nil, 6),
		"several members":       compress(text, 3000, true, level(6)),
		"flushed":               compress(text, 30, false, level(6)),
		"stored blocks":         gzipped(text, 0),
		"name, comment, extra":  named,
		"zeros at the end":      append(slices.Clone(plain), make([]byte, 10240)...),
		"other trailing bytes":  append(slices.Clone(plain), "\x1f\x8bsignature of the file"...),
		"no trailer":            plain[:len(plain)-8],
		"padding is not zero":   []byte(header + "\xf8\x02\x00\xfd\xffab" + "\x03\xfc" + trailer),
		"many empty blocks":     []byte(header + string(bytes.Repeat([]byte("\x00\x00\x00\xff\xff"), 2*batchPieces)) + "\x03\x00" + trailer),
		"one block of millions": append(long.buf, trailer...),
	} {
		t.Run(name, func(t *testing.T) {
			roundTrip(t, layer, plain)
			roundTrip(t, plain, layer)
			if delta := roundTrip(t, layer, layer); len(layer) > 1<<19 && len(delta) > 1000 {
				t.Errorf("%d bytes for the same layer", len(delta))
			}
		})
	}
}

func TestLayersThatAreNotGzip(t *testing.T) {
	text := origintest.FilesVersion(3, 0, 200_000)
	plain := gzipped(text, 6)
	z, _ := zstd.NewWriter(nil)
	var twoWays writer // the length 258 by the symbol 284, which no compressor writes
	twoWays.putBits(plain[:10], 80)
	twoWays.beginBlock([]byte{1 | fixed<<1}, 3)
	twoWays.shapes[shapes-1] = twoWays.shapes[shapes-2] + 1<<16
	twoWays.write([]token{'a', token(shapes - 1).withDistance(0)})
	twoWays.endBlock()
	twoWays.put(0, 7)
	for name, layer := range map[string][]byte{
		"zstd": z.EncodeAll(text, nil), "tar": text, "no bytes": nil, "cut off": plain[:len(plain)/2], "unusual symbol": twoWays.buf,
		"too much at the end": append(slices.Clone(plain), make([]byte, 2*maxGap)...),
	} {
		if _, err := makeDelta(layer, plain); !errors.Is(err, ErrUnfit) {
			t.Errorf("%s: %v", name, err)
		}
		if delta := roundTrip(t, plain, layer, plain); len(delta) > len(plain)/20 {
			t.Errorf("%s as one of the old layers: %d bytes", name, len(delta))
		}
	}
}

// Whatever is damaged, only right bytes are written.
func TestDamageGivesNoWrongByte(t *testing.T) {
	testenv.Slow(t)
	old, layer := origintest.LayerVersion(4, 0, 900_000), origintest.LayerVersion(4, 4, 900_000)
	delta := roundTrip(t, layer, old)
	random := rand.New(rand.NewPCG(4, 4))
	for i := range 60 {
		delta, old := slices.Clone(delta), slices.Clone(old)
		switch i % 3 {
		case 0:
			delta[random.IntN(len(delta))] ^= 1 << random.IntN(8)
		case 1:
			delta = delta[:random.IntN(len(delta))]
		default:
			old[random.IntN(len(old))] ^= 1 << random.IntN(8)
		}
		got, err := applyDelta(delta, targetOf(layer), old)
		if !bytes.HasPrefix(layer, got) || (err == nil) != (len(got) == len(layer)) || err != nil && !errors.Is(err, ErrDamaged) {
			t.Fatalf("case %d: %d bytes, %v", i, len(got), err)
		}
	}
	if got, err := applyDelta(delta, targetOf(old), old); len(got) > 0 || !errors.Is(err, ErrDamaged) {
		t.Errorf("the delta of another layer: %d bytes, %v", len(got), err)
	}
}

// forged returns a delta with one segment.
func forged(target Target, fill func(w *segmentWriter)) []byte {
	delta := bytes.NewBuffer(preamble(GzipFormat, target))
	w, _ := newSegmentWriter(delta, zstd.SpeedFastest)
	fill(w)
	_ = w.flush()
	return delta.Bytes()
}

func TestHostileDeltasEnd(t *testing.T) {
	old := origintest.LayerVersion(5, 0, 100_000)
	small := Target{content.Sum(old), 1000}
	longer := append(preamble(GzipFormat, small), roundTrip(t, old, old)[len(preamble(GzipFormat, targetOf(old))):]...)
	withoutOutput := forged(small, func(w *segmentWriter) { // no block has begun, and each token takes a jump
		for stream, numbers := range map[int][]int64{sRuns: {0}, sUnchanged: {1 << 50}, sPieces: {0, 1 << 50, 0, 0}, sBlocks: {2 * 80}} {
			for _, n := range numbers {
				w.number(stream, n)
			}
		}
		for range 1 << 17 {
			for stream, n := range []int64{sNew: 0, sCopied: 1, sSkips: 0, sBlocks: 0, sStarts: 2000}[sNew:] {
				w.number(sNew+stream, n)
			}
		}
	})
	for name, delta := range map[string][]byte{
		"longer than the layer": longer,
		"work without output":   withoutOutput,
		"too long a stream":     forged(small, func(w *segmentWriter) { w.streams[sLiterals] = make([]byte, 4*maxSegment) }),
		"a huge size":           append(preamble(GzipFormat, small), 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f),
	} {
		if got, err := applyDelta(delta, small, old); len(got) > 0 || !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: %d bytes, %v", name, len(got), err)
		}
	}
}

type brokenFile struct{ err error }

func (f brokenFile) ReadAt([]byte, int64) (int, error) { return 0, f.err }

// A broken line or disk is not taken for a damaged delta.
func TestErrorsOfOthersAreReturned(t *testing.T) {
	old, layer := origintest.LayerVersion(6, 0, 100_000), origintest.LayerVersion(6, 1, 100_000)
	delta, broken := roundTrip(t, layer, old), errors.New("broken")
	ctx, unreadable := t.Context(), []Layer{{brokenFile{broken}, int64(len(old))}}
	canceled, cancel := context.WithCancel(ctx)
	cancel()
	cut := io.MultiReader(bytes.NewReader(delta[:len(delta)/2]), iotest.ErrReader(broken))
	for i, c := range []struct{ got, want error }{
		{Codec{}.Apply(ctx, io.Discard, cut, targetOf(layer), layersOf(old)), broken},
		{Codec{}.Apply(ctx, io.Discard, bytes.NewReader(delta), targetOf(layer), unreadable), broken},
		{Codec{}.Make(ctx, io.Discard, bytes.NewReader(layer), targetOf(layer), unreadable), broken},
		{Codec{}.Make(ctx, io.Discard, brokenFile{broken}, targetOf(layer), nil), broken},
		{Codec{}.Apply(canceled, io.Discard, bytes.NewReader(delta), targetOf(layer), layersOf(old)), context.Canceled},
		{Codec{}.Make(canceled, io.Discard, bytes.NewReader(layer), targetOf(layer), layersOf(old)), context.Canceled},
	} {
		if !errors.Is(c.got, c.want) {
			t.Errorf("case %d: %v", i, c.got)
		}
	}
}

func FuzzMake(f *testing.F) {
	for _, n := range []int{0, 1, 6} {
		f.Add(gzipped(origintest.FilesVersion(7, 1, 2000), n), gzipped(origintest.FilesVersion(7, 0, 2000), n))
	}
	f.Add(compress([]byte("one, two, one, two"), 10, true, level(6)), []byte{})
	f.Fuzz(func(t *testing.T, layer, old []byte) {
		if _, err := makeDelta(layer, old); !errors.Is(err, ErrUnfit) {
			roundTrip(t, layer, old)
		}
	})
}

func FuzzApply(f *testing.F) {
	old, layer := origintest.LayerVersion(8, 0, 3000), origintest.LayerVersion(8, 2, 3000)
	f.Add(roundTrip(f, layer, old))
	f.Fuzz(func(t *testing.T, delta []byte) {
		got, err := applyDelta(delta, targetOf(layer), old)
		if len(got) > len(layer) || err == nil && len(got) < len(layer) || err != nil && !errors.Is(err, ErrDamaged) {
			t.Errorf("%d bytes, %v", len(got), err)
		}
	})
}
