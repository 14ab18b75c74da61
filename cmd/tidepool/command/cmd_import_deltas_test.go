package command

import (
	"bytes"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/google/go-containerregistry/pkg/registry"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// newSite replaces the site by an empty one.
func (g *airGap) newSite() {
	g.site = running(g.t, origintest.Dead(g.t), "access: {open: true}\noffline: true\n")
}

// bringWanted exports and imports what want.txt names. These must be whole layers, also those that did arrive: without a manifest, the site
// keeps them for a day only.
func (g *airGap) bringWanted(layers int) {
	g.t.Helper()
	if l, _ := g.exportOf(0, "rest.tar", "--want", g.file("want.txt")); len(l.Deltas) > 0 || len(l.Contents) != 2+layers {
		g.t.Errorf("want the manifest, the config and %d layers: %+v", layers, l)
	}
	g.load(0, "rest.tar")
}

func TestOldLayerIsGone(t *testing.T) {
	testenv.Slow(t)
	g, next := visited(t)
	g.registry.Put("org/tool", "1", updated(1, 9))
	g.exportNext(2, "2.tar", "app:2", tool+":1")
	g.newSite()
	pushed(t, g.site, app, "part", updated(1, 1)) // one of the two old layers
	for _, line := range [][]string{{"2.tar", "--dry-run"}, {"2.tar"}} {
		r := g.load(partlyDone, line...).Results[0]
		if r.Image != app+":2" || len(r.Lacks) != 1 || !strings.Contains(r.Error, "needs the old layer") || !strings.Contains(r.Error, "--want") {
			t.Errorf("%v: %+v", line, r)
		}
	}
	g.has(true, tool+":1")
	g.has(false, app+":2")
	g.bringWanted(2)
	pull(t, g.site, "2", next)
}

func TestDamagedDelta(t *testing.T) {
	testenv.Slow(t)
	g, next := visited(t)
	d := g.exportNext(2, "2.tar", "app:2", "--sign-key", g.signer).Deltas[0]
	b, err := bundle.Open(g.file("2.tar"), nil)
	g.must(err)
	delta, err := io.ReadAll(b.Object(d.Delta.Digest))
	g.must(err)
	g.must(b.Close())
	damaged := bytes.Clone(delta)
	damaged[len(damaged)/2]++
	old := []byte(d.Old[0].Digest.Hex())
	for want, file := range map[string][]byte{
		"its signature is invalid": bytes.Replace(g.read("2.tar"), old, bytes.Repeat([]byte("0"), len(old)), 1),
		"is corrupt":               bytes.Replace(g.read("2.tar"), delta, damaged, 1),
	} {
		g.must(os.WriteFile(g.file("bad.tar"), file, 0o600))
		for _, line := range [][]string{{"verify"}, {"import", "--to", "http://" + g.site.Addr.String()}} {
			code, _, errs := says(t.Context(), append(line, g.file("bad.tar"), "--verify-key", g.signer)...)
			if code != failed || !strings.Contains(errs, want) {
				t.Errorf("%v: %d %s", line, code, errs)
			}
		}
	}
	g.must(os.WriteFile(g.file("bad.tar"), bytes.Replace(g.read("2.tar"), delta, damaged, 1), 0o600))
	if r := g.load(failed, "bad.tar").Results[0]; len(r.Lacks) != 1 || !strings.Contains(r.Error, "is corrupt: transfer") {
		t.Errorf("%+v", r)
	}
	g.has(false, app+":2")
	g.bringWanted(2)
	pull(t, g.site, "2", next)
}

// TestDeltasToAnotherRegistry imports into a registry that forgets old layers as soon as a tag moves. Two repositories need the same delta.
func TestDeltasToAnotherRegistry(t *testing.T) {
	testenv.Slow(t)
	g := newAirGap(t)
	const second = "docker.io/library/second"
	put := func(version int) *origintest.Image {
		g.registry.Put("library/app", "1", updated(version, 1))
		g.registry.Put("library/second", "1", updated(version, 1, 2))
		return updated(version, 1, 2)
	}
	old := put(1).Variants[0].Layers[1].Digest.String()
	var hasMoved, isWrong atomic.Bool
	h := registry.New(registry.Logger(log.New(io.Discard, "", 0)))
	to := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch isOld := strings.HasSuffix(r.URL.Path, "/blobs/"+old); {
		case isOld && hasMoved.Load():
			http.NotFound(w, r)
			return
		case isOld && isWrong.Load() && r.Method == http.MethodGet:
			_, _ = w.Write(origintest.LayerVersion(3, 1, 300<<10))
			return
		case r.Method == http.MethodPut && strings.HasSuffix(r.URL.Path, "/app/manifests/1"):
			hasMoved.Store(true)
		}
		h.ServeHTTP(w, r)
	}))
	defer to.Close()
	g.export("1.tar", "plant", "app:1", "second:1")
	g.says("2 imported", "import", g.file("1.tar"), "--to", to.URL, "--receipt", g.file("receipt.txt"), "--sign-key", g.signer)
	next := put(2)
	g.exportNext(2, "2.tar", "app:1", "second:1")

	hasMoved.Store(false)
	isWrong.Store(true)
	code, _, errs := typed(t, "import", g.file("2.tar"), "--to", to.URL, "--want", g.file("want.txt"))
	if code != partlyDone || !strings.Contains(errs, "does not reproduce that layer") || !bytes.Contains(g.read("want.txt"), []byte(second)) {
		t.Errorf("with wrong bytes of an old layer: %d %s", code, errs)
	}
	hasMoved.Store(false)
	isWrong.Store(false)
	g.says("deltas saved", "import", g.file("2.tar"), "--to", to.URL)
	for _, layer := range next.Variants[0].Layers {
		res, err := http.Get(to.URL + "/v2/" + second + "/blobs/" + layer.Digest.String())
		g.must(err)
		g.must(layer.Content.Compare(res.Body, 0, layer.Size))
		g.must(res.Body.Close())
	}
}

// TestChainOfDeltas imports three files at once, of which each has the old layers of the next.
func TestChainOfDeltas(t *testing.T) {
	testenv.Slow(t)
	g, _ := visited(t)
	last := updated(3, 1, 2)
	g.registry.Put("library/app", "3", last)
	g.export("2.tar", "plant", "app:2", "--since", g.file("1.tar"), "--deltas")
	g.export("3.tar", "plant", "app:3", "--since", g.file("2.tar"), "--deltas")
	g.load(failed, "3.tar")
	for _, files := range [][]string{{"3.tar", "2.tar"}, {"3.tar", "1.tar", "2.tar"}} {
		g.load(0, append(files, "--dry-run")...)
		g.load(0, files...)
		pull(t, g.site, "3", last)
		g.newSite()
	}
}

func TestDeltasNeedATemporaryDirectory(t *testing.T) {
	testenv.Slow(t)
	g, _ := visited(t)
	g.exportNext(2, "2.tar", "app:2")
	t.Setenv("TMPDIR", g.file("none"))
	if r := g.load(failed, "2.tar").Results[0]; len(r.Lacks) > 0 || !strings.Contains(r.Error, "$TMPDIR") {
		t.Errorf("%+v", r)
	}
	t.Setenv("TMPDIR", g.file("temp"))
	g.must(os.Mkdir(g.file("temp"), 0o700))
	g.load(0, "2.tar")
	if left, err := os.ReadDir(g.file("temp")); err != nil || len(left) > 0 {
		t.Error(left, err)
	}
}
