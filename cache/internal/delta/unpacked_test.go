package delta

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"testing"
	"testing/iotest"

	"github.com/klauspost/compress/zstd"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cache/test/tunetest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// memoryFile is a TempFile that needs no disk.
type memoryFile struct {
	data []byte
	open *int
}

func (f *memoryFile) ReadAt(p []byte, off int64) (int, error) {
	return bytes.NewReader(f.data).ReadAt(p, off)
}
func (f *memoryFile) Close() error { *f.open--; return nil }
func (f *memoryFile) WriteAt(p []byte, off int64) (int, error) {
	f.data = append(f.data[:off], p...)
	return len(p), nil
}

// newestCodec fails the test if a temporary file is left open.
func newestCodec(t testing.TB) Codec {
	open := 0
	t.Cleanup(func() {
		if open != 0 {
			t.Errorf("%d temporary files were not closed", open)
		}
	})
	return Codec{Format: NewestFormat, NewTempFile: func() (TempFile, error) { open++; return &memoryFile{open: &open}, nil }}
}

// makeNewest and applyNewest do not recover from a panic, so that a test sees it.
func makeNewest(t testing.TB, layer []byte, old ...[]byte) ([]byte, error) {
	var delta bytes.Buffer
	err := newestCodec(t).makeUnpacked(context.Background(), &delta, bytes.NewReader(layer), targetOf(layer), layersOf(old...))
	return delta.Bytes(), err
}

func applyNewest(t testing.TB, delta []byte, target Target, old ...[]byte) ([]byte, error) {
	var layer bytes.Buffer
	err := newestCodec(t).apply(context.Background(), &layer, bytes.NewReader(delta), target, layersOf(old...))
	return layer.Bytes(), err
}

func roundTripNewest(t testing.TB, layer []byte, old ...[]byte) []byte {
	t.Helper()
	delta, err := makeNewest(t, layer, old...)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := applyNewest(t, delta, targetOf(layer), old...); err != nil || !bytes.Equal(got, layer) {
		t.Fatalf("got %d bytes of %d: %v", len(got), len(layer), err)
	}
	return delta
}

func zstdWith(options ...zstd.EOption) func(io.Writer) compressor {
	return func(to io.Writer) compressor {
		w, _ := zstd.NewWriter(to, append(options, zstd.WithEncoderConcurrency(1), zstd.WithLowerEncoderMem(true))...)
		return w
	}
}

func zstdOf(data []byte, options ...zstd.EOption) []byte {
	return compress(data, 1<<30, false, zstdWith(options...))
}

func skippable(payload []byte) []byte {
	return append(binary.LittleEndian.AppendUint32([]byte("\x50\x2a\x4d\x18"), uint32(len(payload))), payload...)
}

// referenceZstd compresses with the zstd program.
func referenceZstd(t *testing.T, data []byte, flags ...string) []byte {
	cmd := exec.Command("zstd", flags...)
	cmd.Stdin = bytes.NewReader(data)
	out, err := cmd.Output()
	if errors.Is(err, exec.ErrNotFound) && os.Getenv("TIDEPOOL_E2E") != "required" {
		t.Skip("zstd is not installed")
	} else if err != nil {
		t.Fatal(err)
	}
	return out
}

func TestSmallChangeGivesSmallUnpackedDelta(t *testing.T) {
	testenv.Slow(t)
	old, changed := origintest.FilesVersion(1, 0, 1<<20), origintest.FilesVersion(1, 1, 1<<20)
	for name, encode := range map[string]func(*testing.T, []byte) []byte{
		"uncompressed": func(_ *testing.T, b []byte) []byte { return b },
		"klauspost":    func(_ *testing.T, b []byte) []byte { return zstdOf(b) },
		"many frames": func(_ *testing.T, b []byte) []byte {
			return append(compress(b, 300_000, true, zstdWith()), skippable([]byte("a table of contents"))...)
		},
		"zstd -3":  func(t *testing.T, b []byte) []byte { return referenceZstd(t, b, "-3") },
		"zstd -16": func(t *testing.T, b []byte) []byte { return referenceZstd(t, b, "-16") },
	} {
		t.Run(name, func(t *testing.T) {
			layer, limit := encode(t, changed), 15
			if name == "many frames" || name == "zstd -16" { // the change moves the frames' boundaries; an optimal parser is less predictable
				limit = 45
			}
			if delta := roundTripNewest(t, layer, encode(t, old)); len(delta)*100 > len(layer)*limit {
				t.Errorf("%d bytes for a layer of %d, want at most %d%%", len(delta), len(layer), limit)
			}
		})
	}
}

// Exported files have deltas. These files must never be made again.
func TestDeltasOfSecondVersion(t *testing.T) {
	read := func(name string) []byte {
		data, err := os.ReadFile("testdata/version2/" + name)
		if err != nil {
			t.Fatal(err)
		}
		return data
	}
	old, layer := read("old.zst"), read("new.zst")
	z, _ := zstd.NewReader(nil)
	defer z.Close()
	tar, err := z.DecodeAll(layer, nil)
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string][]byte{"zstd.delta": layer, "tar.delta": tar} {
		if got, err := applyNewest(t, read(name), targetOf(want), old); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s: got %d bytes of %d: %v", name, len(got), len(want), err)
		}
	}
}

// Whatever the content, its changes and the compressors are, the layer comes back.
func TestAnyUnpackedPairComesBack(t *testing.T) {
	testenv.Slow(t)
	for _, seed := range tunetest.Seeds(t, 400, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11) {
		random := rand.New(rand.NewPCG(seed, 2))
		parts := make([][]byte, 1+random.IntN(12))
		for i := range parts {
			switch size := random.IntN(1 << random.IntN(20)); random.IntN(4) {
			case 0:
				parts[i] = make([]byte, size)
			case 1:
				parts[i] = make([]byte, size)
				_, _ = rand.NewChaCha8([32]byte{byte(seed), byte(i)}).Read(parts[i])
			default:
				parts[i] = origintest.FilesVersion(random.Uint64N(3), random.IntN(5), size)
			}
		}
		anyLayer := func(kinds int) (data []byte) {
			for range parts {
				data = append(data, parts[random.IntN(len(parts))]...)
			}
			switch random.IntN(kinds) {
			case 0:
				return data
			case 5:
				return gzipped(data, 1)
			}
			open := zstdWith(zstd.WithEncoderLevel(zstd.EncoderLevel(1+random.IntN(2))), zstd.WithEncoderCRC(random.IntN(2) == 0),
				zstd.WithWindowSize(1<<(10+random.IntN(12))), zstd.WithNoEntropyCompression(random.IntN(8) == 0))
			return compress(data, 20_000<<random.IntN(8), random.IntN(2) == 0, open)
		}
		old := make([][]byte, random.IntN(4))
		for i := range old {
			old[i] = anyLayer(6)
		}
		roundTripNewest(t, anyLayer(5), old...)
	}
}

// The history is moved, and the matches of several segments are ranked.
func TestUnpackedLayerLargerThanItsWindow(t *testing.T) {
	testenv.Extended(t)
	if testing.Short() {
		t.Skip("slow: left out under -short")
	}
	noise := make([]byte, 3<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	text := func(version int) []byte { return origintest.FilesVersion(2, version, 2<<20) }
	fast := zstd.WithEncoderLevel(zstd.SpeedFastest)
	roundTripNewest(t, zstdOf(slices.Concat(text(1), noise, make([]byte, 3<<20), text(2)), fast), zstdOf(text(0), fast))
}

func TestOddZstdFiles(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	text := origintest.FilesVersion(3, 0, 100_000)
	plain := zstdOf(text)
	withDictionary, hugeWindow := slices.Insert(slices.Clone(plain), 6, 7), slices.Clone(plain)
	withDictionary[4] = withDictionary[4]&^0x20 | 1
	hugeWindow[4], hugeWindow[5] = hugeWindow[4]&^0x20, 17<<3 // 128 MiB
	for name, c := range map[string]struct {
		layer []byte
		want  error
	}{
		"no bytes":                 {nil, nil},
		"no content":               {zstdOf(nil, zstd.WithZeroFrames(true)), nil},
		"skippable frames":         {slices.Concat(skippable(nil), plain, skippable(slices.Repeat(text, 4)), plain), nil},
		"only a skippable frame":   {skippable(text), nil},
		"a dictionary":             {withDictionary, ErrUnfit},
		"a dictionary without ID":  {zstdOf(text, zstd.WithEncoderDictRaw(0, text[:50_000])), ErrUnfit},
		"a huge window":            {hugeWindow, ErrUnfit},
		"cut off":                  {plain[:len(plain)/2], ErrUnfit},
		"a skippable frame is cut": {append(slices.Clone(plain), skippable(text)[:100]...), ErrUnfit},
		"trailing bytes":           {append(slices.Clone(plain), "signature"...), ErrUnfit},
		"a bomb":                   {slices.Concat([]byte("\x28\xb5\x2f\xfd\x00\x58"), slices.Repeat([]byte("\x02\x00\x10\x00"), 1<<16)), ErrUnfit},
	} {
		t.Run(name, func(t *testing.T) {
			if c.want == nil {
				roundTripNewest(t, c.layer, plain)
				roundTripNewest(t, plain, c.layer)
			} else if _, err := makeNewest(t, c.layer, plain); !errors.Is(err, c.want) {
				t.Errorf("got %v, want %v", err, c.want)
			}
		})
	}
}

// Whatever is damaged, only right bytes are written.
func TestDamagedUnpackedDeltaGivesNoWrongByte(t *testing.T) {
	testenv.Slow(t)
	old, layer := zstdOf(origintest.FilesVersion(4, 0, 200_000)), zstdOf(origintest.FilesVersion(4, 4, 200_000))
	delta := roundTripNewest(t, layer, old)
	random := rand.New(rand.NewPCG(4, 4))
	for i := range 45 {
		delta, old := slices.Clone(delta), slices.Clone(old)
		switch i % 3 {
		case 0:
			delta[random.IntN(len(delta))] ^= 1 << random.IntN(8)
		case 1:
			delta = delta[:random.IntN(len(delta))]
		default:
			old[random.IntN(len(old))] ^= 1 << random.IntN(8)
		}
		got, err := applyNewest(t, delta, targetOf(layer), old)
		if !bytes.HasPrefix(layer, got) || (err == nil) != (len(got) == len(layer)) || err != nil && !errors.Is(err, ErrDamaged) {
			t.Fatalf("case %d: %d bytes, %v", i, len(got), err)
		}
	}
	endless := io.MultiReader(bytes.NewReader(delta[:len(preamble(UnpackedFormat, targetOf(layer)))+1]), zeros{})
	if err := newestCodec(t).Apply(t.Context(), io.Discard, endless, targetOf(layer), layersOf(old)); !errors.Is(err, ErrDamaged) {
		t.Errorf("endless empty segments: got %v, want ErrDamaged", err)
	}
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) { clear(p); return len(p), nil }

type panickingFile struct{}

func (panickingFile) ReadAt([]byte, int64) (int, error) { panic("a bug") }

// A broken link or disk is not taken for a damaged delta, and a panic fails only the delta.
func TestErrorsOfUnpackedDeltas(t *testing.T) {
	old, layer := zstdOf(origintest.FilesVersion(6, 0, 100_000)), zstdOf(origintest.FilesVersion(6, 1, 100_000))
	delta, broken, target := roundTripNewest(t, layer, old), errors.New("broken"), targetOf(layer)
	c, ctx, unreadable, panics := newestCodec(t), t.Context(), []Layer{{brokenFile{broken}, 1000}}, []Layer{{panickingFile{}, 1000}}
	full := Codec{Format: NewestFormat, NewTempFile: func() (TempFile, error) { return nil, broken }}
	canceled, cancel := context.WithCancel(ctx)
	cancel()
	cut := io.MultiReader(bytes.NewReader(delta[:len(delta)/2]), iotest.ErrReader(broken))
	for i, x := range []struct{ got, want error }{
		{c.Apply(ctx, io.Discard, cut, target, layersOf(old)), broken},
		{c.Apply(ctx, io.Discard, bytes.NewReader(delta), target, unreadable), broken},
		{full.Apply(ctx, io.Discard, bytes.NewReader(delta), target, layersOf(old)), broken},
		{c.Make(ctx, io.Discard, bytes.NewReader(layer), target, unreadable), broken},
		{c.Make(ctx, io.Discard, brokenFile{broken}, target, nil), broken},
		{full.Make(ctx, io.Discard, bytes.NewReader(layer), target, layersOf(old)), broken},
		{c.Apply(canceled, io.Discard, bytes.NewReader(delta), target, layersOf(old)), context.Canceled},
		{c.Make(canceled, io.Discard, bytes.NewReader(layer), target, layersOf(old)), context.Canceled},
		{c.Apply(ctx, io.Discard, bytes.NewReader(delta), target, panics), ErrDamaged},
		{c.Make(ctx, io.Discard, bytes.NewReader(layer), target, panics), ErrUnfit},
	} {
		if !errors.Is(x.got, x.want) {
			t.Errorf("case %d: got %v, want %v", i, x.got, x.want)
		}
	}
}

// readWatcher records how far a layer was read.
type readWatcher struct {
	io.ReaderAt
	end int64
}

func (w *readWatcher) ReadAt(p []byte, off int64) (int, error) {
	w.end = max(w.end, off+int64(len(p)))
	return w.ReaderAt.ReadAt(p, off)
}

func TestHopelessDeltaIsGivenUpEarly(t *testing.T) {
	noise := make([]byte, 16<<20)
	_, _ = rand.NewChaCha8([32]byte{1}).Read(noise)
	c := newestCodec(t)
	c.GivesUp = true
	for name, layer := range map[string][]byte{"uncompressed": noise, "gzip": gzipped(noise, 0)} {
		read := &readWatcher{ReaderAt: bytes.NewReader(layer)}
		err := c.Make(t.Context(), io.Discard, read, targetOf(layer), layersOf(origintest.LayerVersion(1, 0, 1000)))
		if !errors.Is(err, ErrTooLarge) || read.end > int64(len(layer))/2 {
			t.Errorf("%s: %v after %d bytes, want ErrTooLarge before half of the layer", name, err, read.end)
		}
	}
}

func FuzzMakeUnpacked(f *testing.F) {
	noSum := zstd.WithEncoderCRC(false) // so that changed files still decompress
	old := zstdOf(origintest.FilesVersion(7, 0, 3000), noSum)
	f.Add(zstdOf(origintest.FilesVersion(7, 1, 3000), noSum), old)
	f.Add(append(compress([]byte("one, two, one, two, one, two"), 20, true, zstdWith(noSum)), skippable([]byte("end"))...), []byte("one, two"))
	f.Fuzz(func(t *testing.T, layer, old []byte) {
		if _, err := makeNewest(t, layer, old); !errors.Is(err, ErrUnfit) {
			roundTripNewest(t, layer, old)
		}
	})
}

// FuzzApplyUnpacked replaces one stream of a segment, because changes to compressed streams would seldom get as far as the parsers.
func FuzzApplyUnpacked(f *testing.F) {
	old, layer := zstdOf(origintest.FilesVersion(8, 0, 5000)), zstdOf(origintest.FilesVersion(8, 2, 5000))
	delta, target := roundTripNewest(f, layer, old), targetOf(layer)
	head := delta[:len(preamble(UnpackedFormat, target))+1]
	var valid [streams]stream
	segments, _ := newSegmentReader(bufio.NewReader(bytes.NewReader(delta[len(head):])))
	if _, err := segments.next(&valid); err != nil {
		f.Fatal(err)
	}
	for i, s := range valid {
		f.Add(uint8(i), s.data)
	}
	f.Fuzz(func(t *testing.T, replaced uint8, data []byte) {
		forged := slices.Clone(head)
		for i, s := range valid {
			if i == int(replaced)%streams {
				s.data = data
			}
			forged = append(binary.AppendUvarint(forged, uint64(2*len(s.data))), s.data...)
		}
		got, err := applyNewest(t, forged, target, old)
		if !bytes.HasPrefix(layer, got) || err == nil && len(got) < len(layer) || err != nil && !errors.Is(err, ErrDamaged) {
			t.Errorf("%d bytes, %v", len(got), err)
		}
	})
}

// byteCounter is a TempFile that only counts what is written to it, and reads as zeros.
type byteCounter struct{ written *int64 }

func (c byteCounter) Close() error { return nil }
func (c byteCounter) ReadAt(p []byte, _ int64) (int, error) {
	clear(p)
	return len(p), nil
}

func (c byteCounter) WriteAt(p []byte, _ int64) (int, error) {
	*c.written += int64(len(p))
	return len(p), nil
}

// An old layer is decompressed into a temporary file, but only up to a multiple of its size (CVE-2026-48702, CVE-2023-30551).
func TestOldLayerCannotFillTheDisk(t *testing.T) {
	testenv.Slow(t)
	zeros := make([]byte, 1<<20)
	for name, megabyte := range map[string][]byte{"gzip": gzipped(zeros, 9), "zstd": zstdOf(zeros)} {
		bomb := slices.Repeat(megabyte, 256)
		var written int64
		codec := Codec{NewTempFile: func() (TempFile, error) { return byteCounter{&written}, nil }}
		target := targetOf([]byte("a layer"))
		truncated := append(preamble(UnpackedFormat, target), uncompressed)
		err := codec.Apply(t.Context(), io.Discard, bytes.NewReader(truncated), target, layersOf(bomb))
		if limit := 64*int64(len(bomb)) + 64<<20; !errors.Is(err, ErrDamaged) || written != limit {
			t.Errorf("%s: %d bytes were unpacked (%v), want it to stop at %d", name, written, err, limit)
		}
	}
}
