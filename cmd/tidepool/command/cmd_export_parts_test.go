package command

import (
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// exportOf runs an export from the online tidepool, and returns the list of its file.
func (g *airGap) exportOf(want int, file string, line ...string) (l *bundle.List, said string) {
	g.t.Helper()
	code, out, said := typed(g.t, append([]string{"export", "--server", "http://" + g.online.AdminAddr.String(), "-o", g.file(file)}, line...)...)
	if code != want {
		g.t.Fatalf("%v: %d %s %s", line, code, out, said)
	}
	b, err := bundle.Open(g.file(file), nil)
	if err != nil {
		g.t.Fatal(err)
	}
	defer b.Close()
	if faults := b.Verify(func(int) {}); faults != nil {
		g.t.Fatal(faults)
	}
	return b.List, said
}

func namesOf(l *bundle.List) (names []string) {
	for _, i := range l.Images {
		names = append(names, i.Name)
	}
	return names
}

// withDefaults replaces the online tidepool by one with the usual times for tags and for what is missing.
func (g *airGap) withDefaults(file string) *airGap {
	g.online = running(g.t, origintest.Serve(g.t, g.registry).URL, file)
	g.t.Setenv("TIDEPOOL_SERVER", "http://"+g.site.AdminAddr.String())
	return g
}

func TestBadImageCostsOnlyItself(t *testing.T) {
	testenv.Slow(t)
	for name, c := range map[string]struct {
		size  int64
		spoil func(r *origintest.Rule)
	}{
		"a layer is gone":               {1 << 10, func(r *origintest.Rule) { r.Status(http.StatusNotFound) }},
		"a layer is refused":            {1 << 10, func(r *origintest.Rule) { r.Status(http.StatusForbidden) }},
		"a small layer has wrong bytes": {1 << 10, func(r *origintest.Rule) { r.Flip(100) }},
		"a large layer has wrong bytes": {2 << 20, func(r *origintest.Rule) { r.Flip(100) }},
	} {
		t.Run(name, func(t *testing.T) {
			g := newAirGap(t)
			g.versions("library/app", "1", "2")
			bad := g.registry.PutImage("library/bad", "1", origintest.Spec{Seed: 77, Layers: []origintest.Layer{{Size: c.size}}})
			c.spoil(g.registry.When(origintest.Ref(bad.Variants[0].Layers[0].Digest.String())))
			l, said := g.exportOf(partlyDone, "1.tar", "app:1", "bad:1", "app:2")
			if !slices.Equal(namesOf(l), []string{app + ":1", app + ":2"}) || !strings.Contains(said, "docker.io/library/bad:1: ") {
				t.Errorf("%v: %s", namesOf(l), said)
			}
			if code, _, _ := says(t.Context(), "export", "--from", "http://"+g.online.Addr.String(), "-o", g.file("2.tar"), "bad:1"); code != failed {
				t.Errorf("alone: %d", code)
			}
			if left, _ := filepath.Glob(g.file("2.tar*")); left != nil {
				t.Errorf("%v is left", left)
			}
		})
	}
}

func TestSignatureWithoutItsLayer(t *testing.T) {
	g := newAirGap(t)
	img, signature := g.versions("library/app", "1")[0], origintest.Build(origintest.Spec{Seed: 9})
	g.registry.Put("library/app", "sha256-"+img.Top.Digest.Hex()+".sig", signature)
	g.registry.Delete("library/app", signature.Variants[0].Layers[0].Digest)
	g.exportOf(partlyDone, "1.tar", "app:1")
	g.load(0, "1.tar")
	g.has(true, app+":1")
}

// TestRangeWithoutMatch exports the other images, and the site keeps what it has of the range.
func TestRangeWithoutMatch(t *testing.T) {
	testenv.Slow(t)
	g := newAirGap(t)
	g.versions("library/app", "1.4.0", "2.0.0", "3.0.0")
	g.export("1.tar", "plant", "app:~1.4", "app:2.0.0")
	g.load(0, "1.tar")
	g.registry.Untag("library/app", "1.4.0")
	_, said := g.exportOf(partlyDone, "2.tar", "--list", "plant", "--sign-key", g.signer, "--since", g.file("1.tar"), "app:~1.4", "none:v1.*", "app:3.0.0")
	if !strings.Contains(said, app+":~1.4: ") || !strings.Contains(said, "docker.io/library/none:v1.*: ") {
		t.Error(said)
	}
	if doc := g.load(0, "2.tar", "--remove", "--yes"); !slices.Equal(deletedTags(doc.Unlisted), []string{app + ":2.0.0"}) {
		t.Errorf("%+v", doc.Unlisted)
	}
}

func TestCommandsAskTheRegistry(t *testing.T) {
	g := newAirGap(t).withDefaults("tags: [{match: '**/*:v*', fresh: forever}]\n")
	online := "--server=http://" + g.online.AdminAddr.String()
	all := g.versions("library/app", "1.0.0", "v1", "moves")
	g.exportOf(0, "0.tar", "app:~1.0", "app:v1", "app:moves")

	g.registry.Put("library/app", "sha256-"+all[0].Top.Digest.Hex()+".sig", origintest.Build(origintest.Spec{Seed: 9}))
	report := g.registry.PutArtifact("library/app", all[0].Top.Descriptor, "application/sarif+json", origintest.Bytes([]byte("report")))
	for _, tag := range []string{"1.0.1", "v1", "moves"} {
		g.registry.Put("library/app", tag, all[0])
	}
	l, _ := g.exportOf(0, "1.tar", "app:~1.0", "app:v1", "app:moves")
	for _, i := range l.Images {
		hasReport := slices.ContainsFunc(i.Manifests, func(o bundle.Object) bool { return o.Digest == report.Top.Digest })
		if i.Name == app+":v1" && i.Digest != all[1].Top.Digest || i.Name != app+":v1" && (!hasReport || len(i.Tags) != 1) || len(l.Images) != 4 {
			t.Errorf("one of %d: %+v", len(l.Images), i)
		}
	}
	for n, line := range [][]string{{"show", online, "app:1.0.0"}, {"warm", online, "--referrers", "app:1.0.0"}, {"pin", online, "app:1.0.0"}} {
		later := g.registry.PutArtifact("library/app", all[0].Top.Descriptor, "application/spdx+json", origintest.Bytes([]byte{byte(n)})).Top.Digest.String()
		code, out, errs := says(t.Context(), line...)
		if code != 0 || !strings.Contains(out, later) && g.registry.Count(origintest.Ref(later)) == 0 {
			t.Errorf("%v does not know what was just attached: %d %s %s", line, code, out, errs)
		}
	}
}

func TestTagsOfAList(t *testing.T) {
	g := newAirGap(t)
	all := g.versions("library/app", "3", "4", "1.2.3_b7")
	at := func(n int) string { return "@" + all[n].Top.Digest.String() }
	g.export("0.tar", "plant", "app"+at(0))
	g.load(0, "0.tar")
	g.registry.Put("library/app", "3", all[2]) // the digest decides
	l, said := g.exportOf(0, "1.tar", "--list", "plant", "--sign-key", g.signer, "--since", g.file("0.tar"),
		"app:3"+at(0), "app:3"+at(0), "app:3"+at(1), "oci://docker.io/library/app:1.2.3+b7")
	if !slices.Equal(namesOf(l), []string{app + ":1.2.3_b7", app + ":3", app + at(1)}) || l.Images[1].Digest != all[0].Top.Digest ||
		strings.Count(said, "by digest only") != 1 {
		t.Errorf("%v %s", namesOf(l), said)
	}
	g.load(0, "1.tar", "--remove", "--yes")
	g.has(true, app+":3", app+at(0), app+at(1), app+":1.2.3_b7")
}

func TestNamedServerDecides(t *testing.T) {
	g := newAirGap(t)
	url := origintest.Serve(t, g.registry).URL
	g.withDefaults("default_upstream: r.corp\nupstreams: {r.corp: {endpoints: ['" + url + "']}, lab: {prefix: true, endpoints: ['" + url + "']}}\n")
	img := g.versions("nginx", "1")[0]
	if l, _ := g.exportOf(0, "1.tar", "--from", "http://"+g.online.Addr.String(), "nginx:1"); !slices.Equal(namesOf(l), []string{"r.corp/nginx:1"}) {
		t.Error(namesOf(l))
	}
	for name, want := range map[string]string{"nginx:1": "r.corp/nginx:1\n", "lab/nginx:1": "lab/nginx:1\n"} {
		code, out, errs := says(t.Context(), "show", "--server", "http://"+g.online.AdminAddr.String(), name)
		if code != 0 || !strings.HasPrefix(out, want+img.Top.Digest.String()) {
			t.Errorf("%d %s %s", code, out, errs)
		}
	}
	t.Setenv("TIDEPOOL_SERVER", "")
	if code, out, errs := says(t.Context(), "show", "--from", "http://"+g.online.Addr.String(), "nginx:1"); code != 0 || !strings.Contains(out, "specify it with --server") {
		t.Errorf("%d %s %s", code, out, errs)
	}
}

func TestImportUnderAnotherRegistry(t *testing.T) {
	g := newAirGap(t)
	for saved, want := range map[string]string{
		"127.0.0.1:5000/docker.io/library/redis:7": "apps.corp/redis:7", "cache.corp/docker.io/redis:7": "apps.corp/redis:7",
		"cache.corp:5000/ghcr.io/org/app:1": "apps.corp/org/app:1", "registry.gitlab.com/john.doe/app:1": "apps.corp/john.doe/app:1",
	} {
		dir := t.TempDir()
		for name, text := range map[string]string{"c": `{"rootfs":{"diff_ids":[]}}`, "manifest.json": `[{"Config":"c","RepoTags":["` + saved + `"],"Layers":[]}]`} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if doc := g.load(0, dir, "--registry", "apps.corp"); doc.Results[0].Image != want {
			t.Errorf("%s: %+v", saved, doc.Results)
		}
	}
}

func TestSetupNamesImportedRegistries(t *testing.T) {
	testenv.Slow(t)
	g := newAirGap(t)
	g.withDefaults("upstreams: {lab.test: {endpoints: ['" + origintest.Serve(t, g.registry).URL + "']}}\n")
	g.versions("app", "1")
	g.export("1.tar", "plant", "lab.test/app:1")
	g.load(0, "1.tar")
	t.Setenv("TIDEPOOL_ADMIN", g.site.AdminAddr.String())
	for _, client := range []string{"containerd", "podman", "crio", "k3s"} {
		code, out, errs := says(t.Context(), "setup", client, "--address", "10.0.0.1:5000")
		if code != 0 || !strings.Contains(out, "lab.test") || !strings.Contains(out, "quay.io") || strings.Contains(out, "invalid") {
			t.Errorf("%s: %d %s %s", client, code, out, errs)
		}
	}
	t.Setenv("TIDEPOOL_ADMIN", "off")
	t.Setenv("TIDEPOOL_OFFLINE", "true")
	code, _, said := typed(t, "setup", "podman", "--address", "10.0.0.1:5000")
	if code != 0 || !strings.Contains(said, "imported images are left out") {
		t.Errorf("%d %s", code, said)
	}
}
