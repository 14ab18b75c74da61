package bundle_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// These tests give import archives that were made to harm the host that reads them. TestBadBundles does the same with bundles.

func regular(name string, body []byte) item {
	return item{tar.Header{Typeflag: tar.TypeReg, Name: name, Size: int64(len(body)), Mode: 0o644}, body}
}

func linkTo(kind byte, name, target string) item {
	return item{Typeflag: kind, Name: name, Linkname: target}
}

func (f tree) items() (all []item) {
	for _, name := range slices.Sorted(maps.Keys(f)) {
		all = append(all, regular(name, f[name]))
	}
	return all
}

func writeFile(t *testing.T, name string, body []byte) string {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(name), 0o700))
	must(t, os.WriteFile(name, body, 0o600))
	return name
}

// layoutWithoutLayer returns an image layout that lacks its only layer, and that layer's path and content.
func layoutWithoutLayer() (files tree, path string, layer []byte) {
	img := origintest.Build(origintest.Spec{Layers: []origintest.Layer{{Size: 1000}}})
	files = tree{}.blobs(img).index(img, object{"io.containerd.image.name": "docker.io/library/app:1"})
	path = "blobs/sha256/" + img.Variants[0].Layers[0].Digest.Hex()
	layer = files[path]
	delete(files, path)
	return files, path, layer
}

// imports reports whether an archive's only image reaches a registry.
func imports(t *testing.T, name string) (isImported bool) {
	t.Helper()
	a, _, err := bundle.OpenArchive(t.Context(), name, bundle.Names{}, nil)
	must(t, err)
	defer a.Close()
	url, changes := site(t)
	im := &bundle.Importer{To: registries(t, url, true), From: []bundle.Archive{a}}
	im.Run(t.Context(), func(bundle.Result) {})
	return changes.Load() > 0
}

// snapshot describes each file in and below a directory.
func snapshot(t *testing.T, dir string) (all []string) {
	t.Helper()
	must(t, filepath.WalkDir(dir, func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		fi, err := d.Info()
		if err == nil {
			all = append(all, fmt.Sprint(name, fi.Mode(), fi.Size(), fi.ModTime()))
		}
		return err
	}))
	return all
}

// The names, links and modes in an archive neither change nor reveal a file of the host, and cycles of links end: CVE-2026-50162,
// CVE-2026-50163, CVE-2021-32760, go-containerregistry#2227, go-containerregistry#2232 and go-containerregistry#2250.
func TestArchiveTouchesNoFileOfTheHost(t *testing.T) {
	files, path, layer := layoutWithoutLayer()
	host := t.TempDir()
	private := writeFile(t, filepath.Join(host, "private"), layer)
	climb := strings.Repeat("../", 20)
	archive := writeFile(t, filepath.Join(host, "media", "site.tar"), nil)
	t.Chdir(filepath.Dir(archive))
	for name, c := range map[string]struct {
		extra      []item
		isComplete bool
	}{
		"a symlink inside":   {[]item{regular("layer", layer), linkTo(tar.TypeSymlink, path, "../../layer")}, true},
		"a hard link inside": {[]item{regular("layer", layer), linkTo(tar.TypeLink, path, "layer")}, true},
		"names that lead out": {[]item{
			regular(path, layer), regular("../private", nil), regular(private, nil), regular(climb+host+"/new", nil),
		}, true},
		"files behind links": {[]item{
			regular(path, layer), linkTo(tar.TypeSymlink, "out", host), regular("out/private", nil),
			linkTo(tar.TypeLink, "same", private), regular("same", nil),
		}, true},
		"an absolute symlink":     {extra: []item{linkTo(tar.TypeSymlink, path, private)}},
		"a relative symlink":      {extra: []item{linkTo(tar.TypeSymlink, path, climb+private)}},
		"a hard link with a mode": {extra: []item{{Typeflag: tar.TypeLink, Name: path, Linkname: "../private", Mode: 0o4777}}},
		"a cycle of links":        {extra: []item{linkTo(tar.TypeSymlink, path, "../../a"), linkTo(tar.TypeSymlink, "a", path)}},
		"a pipe":                  {extra: []item{linkTo(tar.TypeFifo, path, "")}},
	} {
		t.Run(name, func(t *testing.T) {
			writeFile(t, archive, pack(t, append(files.items(), c.extra...)))
			before := snapshot(t, host)
			if got := imports(t, archive); got != c.isComplete {
				t.Errorf("the image is imported: %t, want %t", got, c.isComplete)
			}
			if after := snapshot(t, host); !slices.Equal(after, before) {
				t.Errorf("the host's files are now\n%q\nwant\n%q", after, before)
			}
		})
	}
}

// A symlink in a directory counts only if it stays inside (go-containerregistry#2306). The last cases have the names that once escaped
// from an os.Root, CVE-2025-22873 and CVE-2026-39822, as the targets of links.
func TestDirectoryRevealsNoFileOutsideIt(t *testing.T) {
	files, path, layer := layoutWithoutLayer()
	for name, c := range map[string]struct {
		links      map[string]string // $HOST is the parent of the directory
		isComplete bool
	}{
		"inside":           {map[string]string{path: "../../layer"}, true},
		"absolute":         {links: map[string]string{path: "$HOST/private"}},
		"relative":         {links: map[string]string{path: "../../../private"}},
		"a cycle":          {links: map[string]string{path: "../../a", "a": path}},
		"to the parent":    {links: map[string]string{path: "../../up/private", "up": "../"}},
		"a trailing slash": {links: map[string]string{path: "../../slash/private", "slash": "out/", "out": "$HOST"}},
	} {
		t.Run(name, func(t *testing.T) {
			host := t.TempDir()
			dir := filepath.Join(host, "layout")
			writeFile(t, filepath.Join(host, "private"), layer)
			writeFile(t, filepath.Join(dir, "layer"), layer)
			for name, body := range files {
				writeFile(t, filepath.Join(dir, name), body)
			}
			for name, target := range c.links {
				must(t, os.Symlink(strings.ReplaceAll(target, "$HOST", host), filepath.Join(dir, name)))
			}
			if got := imports(t, dir); got != c.isComplete {
				t.Errorf("the image is imported: %t, want %t", got, c.isComplete)
			}
		})
	}
}

// An archive cannot pass its image off as one with another digest (CVE-2026-50195). Its tags are pushed, and so need that permission.
func TestArchiveCannotClaimAnotherDigest(t *testing.T) {
	img := origintest.Build(origintest.Spec{})
	other := origintest.Build(origintest.Spec{Seed: 1})
	for claimed, want := range map[*origintest.Image]bool{img: true, other: false} {
		files := tree{}.blobs(img).index(img, object{"io.containerd.image.name": "docker.io/library/app@" + claimed.Top.Digest.String()})
		if got := imports(t, writeFile(t, filepath.Join(t.TempDir(), "site.tar"), pack(t, files.items()))); got != want {
			t.Errorf("%s is imported as %s: %t, want %t", img.Top.Digest, claimed.Top.Digest, got, want)
		}
	}
}

func gzipped(t *testing.T, plain []byte) []byte {
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	_, err := z.Write(plain)
	must(t, errors.Join(err, z.Close()))
	return b.Bytes()
}

// rawHeader returns a header that archive/tar refuses to write. edit may change it further.
func rawHeader(t *testing.T, kind byte, size int, edit func(block []byte)) []byte {
	block := pack(t, []item{{Name: "index.json", Size: int64(size), Format: tar.FormatGNU}})[:512]
	block[156] = kind
	edit(block)
	copy(block[148:156], "        ")
	sum := 0
	for _, b := range block {
		sum += int(b)
	}
	copy(block[148:], fmt.Sprintf("%06o\x00", sum))
	return block
}

// paxSparseMap returns the start of a sparse file whose list of regions has about size bytes.
func paxSparseMap(t *testing.T, size int) []byte {
	records := make([]byte, 512)
	n := copy(records, "22 GNU.sparse.major=1\n22 GNU.sparse.minor=0\n")
	regions := fmt.Sprintln(size/4) + strings.Repeat("0\n0\n", size/4)
	return slices.Concat(rawHeader(t, tar.TypeXHeader, n, func([]byte) {}), records, pack(t, []item{regular("index.json", []byte(regions))}))
}

// gnuSparseMap is paxSparseMap in the old GNU format, in which each block of 21 regions may announce another one.
func gnuSparseMap(t *testing.T, size int) []byte {
	header := rawHeader(t, tar.TypeGNUSparse, 0, func(block []byte) { block[482] = 1 })
	block := strings.Repeat("00000000000\x00", 2*21) + "\x01\x00\x00\x00\x00\x00\x00\x00"
	return append(header, strings.Repeat(block, size/512)...)
}

// A small compressed file must not take memory in proportion to what it expands to.
func TestArchiveBombsStayOutOfMemory(t *testing.T) {
	testenv.Slow(t)
	const size = 65 << 20
	files, _, _ := layoutWithoutLayer()
	for _, c := range []struct {
		name    string
		plain   func() []byte
		wantErr string
	}{
		{"padding after the end, CVE-2017-14992", func() []byte { return append(pack(t, files.items()), make([]byte, size)...) }, ""},
		{"a huge index, CVE-2023-25153", func() []byte { return pack(t, []item{regular("index.json", make([]byte, size))}) }, "limit of 64 MiB"},
		{"a PAX sparse map, CVE-2025-58183", func() []byte { return paxSparseMap(t, size) }, "neither"},
		{"a GNU sparse map, CVE-2026-32288", func() []byte { return gnuSparseMap(t, size) }, "neither"},
		{"a size that overflows", func() []byte { return pack(t, []item{{Name: "a", Size: math.MaxInt64}}) }, "corrupt"},
	} {
		t.Run(c.name, func(t *testing.T) {
			z, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest))
			must(t, err)
			name := writeFile(t, filepath.Join(t.TempDir(), "site.tar.zst"), z.EncodeAll(c.plain(), nil))
			t.Setenv("TMPDIR", t.TempDir())
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			a, _, err := bundle.OpenArchive(t.Context(), name, bundle.Names{}, nil)
			runtime.ReadMemStats(&after)
			if err == nil {
				must(t, a.Close())
			}
			if (err == nil) != (c.wantErr == "") || !strings.Contains(fmt.Sprint(err), c.wantErr) {
				t.Errorf("got the error %v, want %q", err, c.wantErr)
			}
			if allocated := after.TotalAlloc - before.TotalAlloc; allocated > size/2 {
				t.Errorf("%d MiB were allocated, want far less than the archive's %d; is Go up to date?", allocated>>20, size>>20)
			}
			if left, err := os.ReadDir(os.TempDir()); err != nil || len(left) > 0 {
				t.Errorf("left behind: %v %v", left, err)
			}
		})
	}
}

// With --verify-key, only a trusted key decides how much is unpacked (CVE-2026-48702, CVE-2023-30551). Each file here is truncated far
// behind its start, which import would report if it unpacked that much.
func TestUntrustedFileIsNotUnpacked(t *testing.T) {
	o := origintest.New()
	o.PutImage("docker.io/library/app", "1", origintest.Spec{})
	signedBy := func(key ed25519.PrivateKey) []byte {
		name := filepath.Join(t.TempDir(), "site.tar")
		export(t, o, bundle.Output{File: name, Key: key}, bundle.Request{}, "docker.io/library/app:1")
		plain, err := os.ReadFile(name)
		must(t, err)
		return plain
	}
	trusted, key, err := ed25519.GenerateKey(nil)
	must(t, err)
	_, otherKey, err := ed25519.GenerateKey(nil)
	must(t, err)
	files, _, _ := layoutWithoutLayer()
	endless := gzipped(t, make([]byte, 4<<20))
	endless = endless[:len(endless)-10]
	for name, c := range map[string]struct {
		start   []byte
		wantErr string
	}{
		"no archive":             {nil, "not signed"},
		"another tool's archive": {pack(t, files.items()), "not signed"},
		"an unsigned bundle":     {signedBy(nil), "not signed"},
		"another key":            {signedBy(otherKey), "another key"},
		"behind a signed bundle": {signedBy(key), "longer than its table of contents"},
	} {
		file := writeFile(t, filepath.Join(t.TempDir(), "site.tar.gz"), append(gzipped(t, c.start), endless...))
		_, _, err := bundle.OpenArchive(t.Context(), file, bundle.Names{}, []ed25519.PublicKey{trusted})
		if !strings.Contains(fmt.Sprint(err), c.wantErr) {
			t.Errorf("%s: got %v, want %q", name, err, c.wantErr)
		}
	}
}
