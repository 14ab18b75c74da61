package command

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"

	"github.com/klauspost/compress/zstd"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// updated returns a version of an image. It has a layer of about 70 KB for each seed, which changes a little in each version.
func updated(version int, seeds ...uint64) *origintest.Image {
	var layers [][]byte
	for _, seed := range seeds {
		layers = append(layers, origintest.LayerVersion(seed, version, 200<<10))
	}
	return origintest.ImageOf(layers...)
}

// visit exports images, imports them, and leaves a receipt.
func (g *airGap) visit(file string, line ...string) {
	g.t.Helper()
	g.export(file, "plant", line...)
	g.load(0, file, "--remove", "--yes", "--receipt", g.file("receipt.txt"), "--sign-key", g.signer)
}

// visited returns an air gap whose site has app:1. The registry also has app:2, which it returns.
func visited(t *testing.T) (*airGap, *origintest.Image) {
	g, next := newAirGap(t), updated(2, 1, 2)
	g.registry.Put("library/app", "1", updated(1, 1, 2))
	g.registry.Put("library/app", "2", next)
	g.visit("1.tar", "app:1")
	return g, next
}

// exportNext exports images for the site of the receipt, and checks the number of deltas.
func (g *airGap) exportNext(deltas int, file string, line ...string) *bundle.List {
	g.t.Helper()
	l, _ := g.exportOf(0, file, append(line, "--have", g.file("receipt.txt"))...)
	if len(l.Deltas) != deltas {
		g.t.Fatalf("%v: %d deltas, want %d", line, len(l.Deltas), deltas)
	}
	return l
}

// through returns the address of a proxy for the online tidepool. It calls change with the answers for deltas.
func (g *airGap) through(change func(*http.Response) error) string {
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: g.online.Addr.String()})
	proxy.FlushInterval = -1
	proxy.ModifyResponse = func(res *http.Response) error {
		if !strings.HasSuffix(res.Request.URL.Path, "/delta") {
			return nil
		}
		return change(res)
	}
	s := httptest.NewServer(proxy)
	g.t.Cleanup(s.Close)
	return s.URL
}

func (g *airGap) must(err error) {
	g.t.Helper()
	if err != nil {
		g.t.Fatal(err)
	}
}

func (g *airGap) read(file string) []byte {
	g.t.Helper()
	data, err := os.ReadFile(g.file(file))
	g.must(err)
	return data
}

// says runs a command that must succeed and print a text.
func (g *airGap) says(text string, line ...string) {
	g.t.Helper()
	if code, out, errs := says(g.t.Context(), line...); code != 0 || !strings.Contains(out, text) {
		g.t.Errorf("%v: %d, want %q in %s %s", line, code, text, out, errs)
	}
}

func TestVisitWithDeltas(t *testing.T) {
	testenv.Slow(t)
	g, next := visited(t)
	g.says("; 2 deltas saved 1", "export", "--from", "http://"+g.online.Addr.String(), "-o", g.file("2.tar"), "app:2",
		"--have", g.file("receipt.txt"), "--list", "plant", "--sign-key", g.signer)
	if whole, size := len(g.read("1.tar")), len(g.read("2.tar")); size > whole/5 {
		t.Errorf("the update takes %d bytes, and the first file %d", size, whole)
	}
	g.says("deltas:    2,", "verify", g.file("2.tar"), "--verify-key", g.signer)
	g.says(app+":2", "diff", g.file("1.tar"), g.file("2.tar"))
	g.says("deltas saved 1", "import", g.file("2.tar"), "--to", "http://"+g.site.Addr.String(), "--dry-run")
	planned := g.load(0, "2.tar", "--dry-run")
	g.has(false, app+":2")

	doc := g.load(0, "2.tar", "--verify-key", g.signer, "--remove", "--yes", "--receipt", g.file("receipt.txt"), "--sign-key", g.signer)
	if doc.Saved < 100_000 || doc.Saved != planned.Saved || doc.Bytes != planned.Bytes || !slices.Equal(deletedTags(doc.Unlisted), []string{app + ":1"}) {
		t.Errorf("%+v, after the dry run %+v", doc, planned)
	}
	pull(t, g.site, "2", next)
	if doc := g.load(0, "2.tar"); doc.Bytes != 0 || doc.Saved != 0 {
		t.Errorf("again, without the old image: %+v", doc)
	}

	moved := updated(3, 1, 2)
	g.registry.Put("library/app", "2", moved)
	g.exportNext(2, "3.tar", "app:2")
	g.load(0, "3.tar")
	pull(t, g.site, "2", moved)
}

func TestWhenLayersStayWhole(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	g, _ := visited(t)
	r, err := airgap.ReadReceipt(g.read("receipt.txt"), nil)
	g.must(err)
	key, err := bundle.ReadPrivateKey(g.signer)
	g.must(err)
	r.Deltas = false
	older, err := r.Text(key)
	g.must(err)
	g.must(os.WriteFile(g.file("older.txt"), older, 0o600))
	g.says("", "inventory", "--server", "http://"+g.site.AdminAddr.String(), "-o", g.file("inventory.txt"))
	// The tidepool stands for the registry here, so that it would have deltas if it were asked.
	g.must(os.WriteFile(g.file("config.yaml"), []byte("upstreams: {docker.io: {endpoints: ['http://"+g.online.Addr.String()+"']}}\n"), 0o600))
	t.Chdir(g.dir)
	for line, deltas := range map[string]int{
		"--have receipt.txt":                                       2,
		"--have receipt.txt --deltas=false":                        0,
		"--have older.txt":                                         0,
		"--have older.txt --deltas":                                2,
		"--have receipt.txt --have older.txt":                      0,
		"--since 1.tar":                                            0,
		"--since 1.tar --have receipt.txt":                         0,
		"--since 1.tar --deltas":                                   2,
		"--have inventory.txt":                                     0,
		"--have inventory.txt --deltas":                            0,
		"--have receipt.txt --from upstreams --config config.yaml": 0,
	} {
		l, said := g.exportOf(0, "2.tar", append(strings.Fields(line), "app:2")...)
		// Released versions read schema 1 only, and say which version to use for another.
		if schema := 1 + min(deltas, 1); len(l.Deltas) != deltas || l.Schema != schema || len(l.Contents) != 4 {
			t.Errorf("%s: schema %d, %d deltas, %d objects", line, l.Schema, len(l.Deltas), len(l.Contents))
		}
		if strings.Contains(said, "an inventory lists no images") != (line == "--have inventory.txt --deltas") {
			t.Errorf("%s: %s", line, said)
		}
	}
	for _, line := range []string{"app:2", "--want want.txt", "app:2 --have receipt.txt --from upstreams --config config.yaml"} {
		code, _, errs := says(t.Context(), strings.Fields("export --deltas -o 2.tar "+line)...)
		if code != misused || !strings.Contains(errs, "--deltas") {
			t.Errorf("%s: %d %s", line, code, errs)
		}
	}
}

func TestLayersWithoutDeltas(t *testing.T) {
	testenv.Slow(t)
	g := newAirGap(t)
	for seed, tag := range []string{"1", "2"} {
		layers := []origintest.Layer{{Size: 50 << 10, Form: origintest.TarZstd}}
		g.registry.PutImage("library/zstd", tag, origintest.Spec{Seed: uint64(seed), Layers: layers})
		g.registry.PutImage("library/unrelated", tag, origintest.Spec{Seed: uint64(seed + 7), Layers: []origintest.Layer{{Size: 50 << 10}}})
		g.registry.Put("library/app", tag, updated(seed, 1))
	}
	g.visit("1.tar", "zstd:1", "unrelated:1", "app:1")
	g.exportNext(1, "2.tar", "zstd:2", "unrelated:2", "app:2")
	g.load(0, "2.tar")
	g.has(true, "docker.io/library/zstd:2", "docker.io/library/unrelated:2", app+":2")

	// A registry that is no tidepool, and has neither deltas nor the earlier images.
	g.registry.Put(app, "2", updated(1, 1))
	g.exportNext(0, "3.tar", "app:2", "--from", origintest.Serve(t, g.registry).URL)
	g.registry.Put(app, "1", updated(0, 1))
	g.exportNext(0, "3.tar", "app:2", "--from", origintest.Serve(t, g.registry).URL)
}

// TestDeltasOfPlatforms takes the old layers of the same platform, and of the same variant of the image.
func TestDeltasOfPlatforms(t *testing.T) {
	testenv.Slow(t)
	g := newAirGap(t)
	put := func(tag string, images map[string]*origintest.Image, order ...string) {
		var entries []content.Descriptor
		for _, arch := range order {
			top := images[arch].Top
			g.registry.Put("library/app", tag, images[arch])
			entries = append(entries, content.Descriptor{MediaType: top.MediaType, Digest: top.Digest, Size: top.Size,
				Platform: &content.Platform{OS: "linux", Architecture: arch}})
		}
		index, err := json.Marshal(content.NewIndex(entries))
		g.must(err)
		g.registry.PutManifest("library/app", tag, content.TypeIndex, origintest.Bytes(index))
	}
	old := map[string]*origintest.Image{"amd64": updated(1, 1), "arm64": updated(1, 2)}
	put("1-slim", old, "amd64", "arm64")
	put("2-full", map[string]*origintest.Image{"amd64": updated(5, 1)}, "amd64")
	put("2-slim", map[string]*origintest.Image{"amd64": updated(2, 1), "arm64": updated(2, 2)}, "arm64", "amd64")
	g.visit("1.tar", "app:1-slim", "app:2-full")
	var from []content.Digest
	for _, d := range g.exportNext(2, "2.tar", "app:2-slim").Deltas {
		from = append(from, d.Old[0].Digest)
	}
	for arch, img := range old {
		if !slices.Contains(from, img.Variants[0].Layers[0].Digest) {
			t.Errorf("the old layer of %s is not among %v", arch, from)
		}
	}
	g.load(0, "2.tar")
	g.has(true, app+":2-slim")
}

func TestInterruptedInADelta(t *testing.T) {
	testenv.Slow(t)
	g, next := visited(t)
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	var gets, ranges atomic.Int32
	from := g.through(func(res *http.Response) error {
		if res.Request.Method != http.MethodGet {
			return nil
		}
		switch gets.Add(1) {
		case 1:
			half := io.MultiReader(io.LimitReader(res.Body, res.ContentLength/2), iotest.ErrReader(context.Canceled))
			res.Body = struct {
				io.Reader
				io.Closer
			}{half, res.Body}
		case 2:
			interrupt()
			return context.Canceled
		default:
			if res.StatusCode == http.StatusPartialContent {
				ranges.Add(1)
			}
		}
		return nil
	})
	line := []string{"export", "--from", from, "-o", g.file("2.tar"), "app:2", "--have", g.file("receipt.txt"), "--sign-key", g.signer}
	if code, out, errs := says(ctx, line...); code == 0 {
		t.Fatal(out, errs)
	}
	begun := g.read("2.tar.incomplete")
	g.says("of which an earlier run had already written", line...)
	if !bytes.HasPrefix(g.read("2.tar"), begun) || ranges.Load() == 0 {
		t.Errorf("the file does not go on after its first %d bytes; %d ranges were sent", len(begun), ranges.Load())
	}
	g.load(0, "2.tar", "--verify-key", g.signer)
	pull(t, g.site, "2", next)
}

// TestDeltaThatCannotBeRead writes the layer in its place, and leaves no image out.
func TestDeltaThatCannotBeRead(t *testing.T) {
	testenv.Slow(t)
	g, next := visited(t)
	for name, spoil := range map[string]func(*http.Response){
		"gone":    func(res *http.Response) { res.StatusCode = http.StatusNotFound },
		"another": func(res *http.Response) { res.Header.Set("Docker-Content-Digest", content.Sum(nil).String()) },
		"wrong": func(res *http.Response) {
			g.must(res.Body.Close())
			res.Body = io.NopCloser(bytes.NewReader(make([]byte, res.ContentLength)))
		},
	} {
		from := g.through(func(res *http.Response) error {
			if res.Request.Method == http.MethodGet && strings.Contains(res.Request.URL.Path, next.Variants[0].Layers[0].Digest.String()) {
				spoil(res)
			}
			return nil
		})
		g.exportNext(1, name+".tar", "app:2", "--from", from)
	}
	g.load(0, "wrong.tar")
	pull(t, g.site, "2", next)
}

func TestDeltasOfNewServicesAndOtherCompressions(t *testing.T) {
	testenv.Slow(t)
	g := newAirGap(t)
	z, _ := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1))
	version := func(n int) *origintest.Image {
		packed, err := gzip.NewReader(bytes.NewReader(origintest.LayerVersion(3, n, 100<<10)))
		g.must(err)
		tar, err := io.ReadAll(packed)
		g.must(err)
		return origintest.ImageOf(origintest.LayerVersion(1, n, 200<<10), z.EncodeAll(origintest.FilesVersion(2, n, 200<<10), nil),
			tar)
	}
	g.registry.Put("library/first", "1", version(1))
	g.registry.Put("library/app", "1", version(2))
	g.visit("1.tar", "first:1")

	r, err := airgap.ReadReceipt(g.read("receipt.txt"), nil)
	g.must(err)
	key, err := bundle.ReadPrivateKey(g.signer)
	g.must(err)
	r.UnpackedDeltas = false
	older, err := r.Text(key)
	g.must(err)
	g.must(os.WriteFile(g.file("older.txt"), older, 0o600))
	if l, _ := g.exportOf(0, "older.tar", "app:1", "--have", g.file("older.txt")); len(l.Deltas) != 1 {
		t.Errorf("a site that reads only format 1 gets %d deltas, want that of the gzip layer", len(l.Deltas))
	}

	g.exportNext(3, "2.tar", "app:1")
	g.load(0, "2.tar")
	pull(t, g.site, "1", version(2))
}
