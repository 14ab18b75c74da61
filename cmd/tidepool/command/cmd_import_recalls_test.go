package command

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/recalls"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func (g *airGap) recall(at *server.Server, image string, more ...string) {
	g.t.Helper()
	if code, out, errs := says(g.t.Context(), append([]string{"recall", "--server", "http://" + at.AdminAddr.String(), "--yes", image}, more...)...); code != 0 {
		g.t.Fatalf("%d %s %s", code, out, errs)
	}
}

// recalled checks the reasons of all recalls at the site.
func (g *airGap) recalled(want ...string) {
	g.t.Helper()
	var got []string
	for _, r := range ask[recalls.Document](g.t, "recall", "--server", "http://"+g.site.AdminAddr.String()).Images {
		got = append(got, r.Because)
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		g.t.Errorf("recalled at the site: %q, want %q", got, want)
	}
}

func TestRecallsReachTheSite(t *testing.T) {
	testenv.Slow(t)
	g := newAirGap(t)
	g.withDefaults("upstreams: {lab.test: {endpoints: ['" + origintest.Serve(t, g.registry).URL + "']}}\n") // which the site does not know
	all := g.versions("app", "1", "2")
	bad, own := "lab.test/app@"+all[0].Top.Digest.String(), "lab.test/app@"+all[1].Top.Digest.String()
	export := func(want int, file string, images ...string) {
		g.exportOf(want, file, append(images, "--list", "plant", "--sign-key", g.signer)...)
	}
	export(0, "1.tar", "lab.test/app:1", "lab.test/app:2")
	g.load(0, "1.tar")
	g.recall(g.online, bad, "--because", "GHSA-1")
	export(partlyDone, "2.tar", "lab.test/app:1", "lab.test/app:2")
	for want, line := range map[string][]string{
		"recalled " + bad + ": GHSA-1\n": {"diff", g.file("1.tar"), g.file("2.tar")}, "recalled:  " + bad: {"verify", g.file("2.tar")},
	} {
		if code, out, errs := says(t.Context(), line...); code != 0 || !strings.Contains(out, want) || strings.Contains(out, "gone") {
			t.Errorf("%d %s %s", code, out, errs)
		}
	}
	if doc := g.load(0, "2.tar", "--dry-run"); len(doc.Recalls) != 1 {
		t.Errorf("%+v", doc)
	}
	g.recalled()
	t.Setenv("TIDEPOOL_SERVER", "")
	g.load(partlyDone, "2.tar") // without the admin listener
	t.Setenv("TIDEPOOL_SERVER", "http://"+g.site.AdminAddr.String())
	g.load(0, "2.tar", "--remove", "--yes")
	g.recalled("GHSA-1")
	g.has(false, "lab.test/app:1", bad)

	// What is taken back there is served again, unless the site has recalled it itself.
	g.recall(g.site, own, "--because", "ours")
	g.recall(g.online, own, "--because", "GHSA-2")
	export(partlyDone, "3.tar", "lab.test/app:1", "lab.test/app:2") // it has no image
	g.load(0, "3.tar")
	g.recall(g.online, bad, "--undo")
	g.recall(g.online, own, "--undo")
	export(0, "4.tar", "lab.test/app:1")
	g.load(0, "4.tar")
	g.recalled("ours")
	g.has(true, "lab.test/app:1")

	// Older files change nothing.
	says(t.Context(), "import", g.file("2.tar"), "--to", "http://"+g.site.Addr.String(), "--want", g.file("want.txt"))
	g.recalled("ours")
	g.recall(g.online, bad, "--because", "GHSA-3")
	export(0, "5.tar", "lab.test/app:2")
	for _, file := range []string{"5.tar", "4.tar"} {
		says(t.Context(), "import", g.file(file), "--to", "http://"+g.site.Addr.String(), "--want", g.file("want.txt"))
		g.recalled("GHSA-3", "ours")
	}
}

// TestOneFileForSeveralServers leaves out only what all servers have.
func TestOneFileForSeveralServers(t *testing.T) {
	testenv.Slow(t)
	g := newAirGap(t)
	var images []string
	for _, repo := range []string{"a", "bb", "ccc", "dddd"} { // with layers of their own
		g.versions("library/"+repo, "1")
		images = append(images, repo+":1")
	}
	first, second := g.site, running(t, origintest.Dead(t), "access: {open: true}\noffline: true\n")
	key, otherKey := g.newKey("site.key"), g.newKey("other.key")
	for _, x := range []struct {
		at           *server.Server
		receipt, key string
		images       []string
	}{{first, "r1", key, images[:2]}, {first, "r1b", key, images[2:3]}, {second, "r2", key, images[:1]}, {second, "r2b", otherKey, images[:1]}} {
		g.site = x.at
		g.exportOf(0, "0.tar", x.images...)
		g.load(0, "0.tar", "--receipt", g.file(x.receipt), "--sign-key", x.key)
	}
	if code, _, errs := says(t.Context(), "inventory", "--server", "http://"+first.AdminAddr.String(), "-o", g.file("i1")); code != 0 {
		t.Fatal(errs)
	}
	text, err := os.ReadFile(g.file("i1"))
	if err == nil {
		err = os.WriteFile(g.file("unnamed"), regexp.MustCompile("# server.*").ReplaceAll(text, nil), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		have   string
		layers int
	}{{"r1 r1b", 1}, {"r1 i1", 1}, {"r2 unnamed", 1}, {"r1 r2b", 3}, {"r1 r2 unnamed", 3}, {"r1 r2 r1b", 3}} {
		line := slices.Clone(images)
		for name := range strings.FieldsSeq(c.have) {
			line = append(line, "--have", g.file(name))
		}
		l, _ := g.exportOf(0, "1.tar", line...)
		if layers := slices.DeleteFunc(l.Contents, func(o bundle.Object) bool { return o.Size < 40<<10 }); len(layers) != c.layers {
			t.Errorf("%s: %d layers, want %d", c.have, len(layers), c.layers)
		}
	}
	for _, g.site = range []*server.Server{first, second} {
		if doc := g.load(0, "1.tar"); doc.Images != len(images) {
			t.Errorf("%+v", doc)
		}
	}
}

func TestRecallOfAPlatformDoesNotBlockTheOthersAtTheSite(t *testing.T) {
	testenv.Slow(t)
	g := newAirGap(t)
	g.withDefaults("upstreams: {lab.test: {endpoints: ['" + origintest.Serve(t, g.registry).URL + "']}}\n")
	g.versions("other", "1")
	image := g.registry.PutImage("app", "1", origintest.Spec{Platforms: []string{"linux/amd64", "linux/arm64"}})
	amd, arm := "lab.test/app@"+image.Variants[0].Manifest.Digest.String(), "lab.test/app@"+image.Variants[1].Manifest.Digest.String()
	t.Setenv("TIDEPOOL_SERVER", "http://"+g.site.AdminAddr.String())
	carry := func(file string, images ...string) {
		g.exportOf(0, file, append(images, "--list", "plant", "--sign-key", g.signer)...)
		g.load(0, file)
	}
	carry("1.tar", "lab.test/app:1", amd, arm)
	g.recall(g.online, arm, "--because", "GHSA-1")
	carry("2.tar", "lab.test/other:1")
	g.recalled("GHSA-1", "GHSA-1")
	g.has(false, "lab.test/app:1", arm)
	g.has(true, amd)

	g.recall(g.online, arm, "--undo")
	carry("3.tar", "lab.test/other:1")
	g.recalled()
	g.has(true, "lab.test/app:1", arm)
}
