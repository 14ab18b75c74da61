package bundle_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cache/warm"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// list reads the list of a bundle.
func list(t testing.TB, file string) *bundle.List {
	t.Helper()
	b, err := bundle.Open(file, nil)
	must(t, err)
	must(t, b.Close())
	return b.List
}

// versions puts images into an origin of which each has the layers of those before it, and one of 50 KB more.
func versions(o *origintest.Origin, repo string, n int) (all []*origintest.Image) {
	for v := range n {
		var layers []origintest.Layer
		for range v + 1 {
			layers = append(layers, origintest.Layer{Size: 50 << 10})
		}
		all = append(all, o.PutImage(repo, fmt.Sprint(v+1), origintest.Spec{Layers: layers}))
	}
	return all
}

// TestAnyOrder brings the third of three updates first, then the first, and never the second.
func TestAnyOrder(t *testing.T) {
	testenv.Slow(t)
	o := origintest.New()
	const app = "docker.io/library/app"
	versions(o, app, 3)
	dir := t.TempDir()
	file := func(n int) string { return filepath.Join(dir, fmt.Sprintf("%d.tar", n)) }
	export(t, o, bundle.Output{File: file(1)}, bundle.Request{}, app+":1")
	for n := 2; n <= 3; n++ {
		var have bundle.Inventory
		have.AddBundle(list(t, file(n-1)))
		export(t, o, bundle.Output{File: file(n)}, bundle.Request{Have: &have}, fmt.Sprint(app, ":", n))
		if fi, err := os.Stat(file(n)); err != nil || fi.Size() > 70<<10 {
			t.Errorf("an update of 50 KB takes %d bytes, %v", fi.Size(), err)
		}
	}

	url := dockerRegistry(t)
	third := load(t, url, file(3))[app+":3"]
	if third.Err == nil || len(third.Lacks) != 2 {
		t.Errorf("%v %v", third.Lacks, third.Err)
	}
	if r := load(t, url, file(1))[app+":1"]; r.Err != nil {
		t.Error(r.Err)
	}
	third = load(t, url, file(3))[app+":3"]
	if third.Err == nil || len(third.Lacks) != 1 {
		t.Fatalf("%v %v", third.Lacks, third.Err)
	}
	var want bundle.Want
	want.Add(third)
	var text bytes.Buffer
	must(t, want.Write(&text))

	wanted, err := bundle.ReadWant(&text)
	must(t, err)
	export(t, o, bundle.Output{File: file(4)}, bundle.Request{Have: wanted, Images: wanted.Images})
	if l := list(t, file(4)); len(l.Contents) != 2 || l.Contents[1].Digest != third.Lacks[0].Digest {
		t.Errorf("more or less than the manifest and the layer: %+v", l.Contents)
	}
	if r := load(t, url, file(4))[app+":3"]; r.Err != nil {
		t.Error(r.Err)
	}
	if _, err := registries(t, url, false).Resolve(t.Context(), nameOf(t, app+":3"), content.Whole); err != nil {
		t.Error(err)
	}
}

// TestOldestFirst imports the newest version last, whatever the order in the file is: a registry that deletes old tags keeps
// what was pushed last.
func TestOldestFirst(t *testing.T) {
	o := origintest.New()
	const app = "docker.io/library/app"
	versions(o, app, 10)
	file := filepath.Join(t.TempDir(), "site.tar")
	export(t, o, bundle.Output{File: file}, bundle.Request{}, app+":10", app+":9", app+":2")
	b, err := bundle.Open(file, nil)
	must(t, err)
	defer b.Close()
	url, _ := site(t)
	var order []string
	im := &bundle.Importer{From: []bundle.Archive{b}, To: registries(t, url, true)}
	im.Run(t.Context(), func(r bundle.Result) { order = append(order, r.Name) })
	if want := []string{app + ":2", app + ":9", app + ":10"}; !slices.Equal(order, want) {
		t.Errorf("%v, want %v", order, want)
	}
}

// TestOtherRepository leaves out a layer that the site has in another repository of another registry.
func TestOtherRepository(t *testing.T) {
	o := origintest.New()
	const base, app = "ghcr.io/org/base", "docker.io/library/app"
	versions(o, base, 1)
	versions(o, app, 2)
	dir := t.TempDir()
	first, second := filepath.Join(dir, "1.tar"), filepath.Join(dir, "2.tar")
	export(t, o, bundle.Output{File: first}, bundle.Request{}, base+":1")
	var have bundle.Inventory
	have.AddBundle(list(t, first))
	var text bytes.Buffer
	must(t, have.Write(&text, time.Unix(0, 0)))
	windows := "\ufeff" + strings.ReplaceAll(text.String(), "\n", "\r\n")
	var again bundle.Inventory
	must(t, again.Read(strings.NewReader(windows)))
	export(t, o, bundle.Output{File: second}, bundle.Request{Have: &again}, app+":2")
	if n := len(list(t, second).Contents); n != 3 {
		t.Errorf("%d objects, want the manifest, the config and a layer", n)
	}
	url := dockerRegistry(t)
	load(t, url, first)
	if r := load(t, url, second)[app+":2"]; r.Err != nil {
		t.Error(r.Err)
	}
}

// TestPlatforms carries one of three platforms, and brings again what was damaged of it.
func TestPlatforms(t *testing.T) {
	o := origintest.New()
	const app = "docker.io/library/app"
	img := o.PutImage(app, "1", origintest.Spec{Platforms: []string{"linux/amd64", "linux/arm64", "linux/s390x"}})
	file := filepath.Join(t.TempDir(), "site.tar")
	amd64, err := warm.ParsePlatform("linux/amd64")
	must(t, err)
	export(t, o, bundle.Output{File: file}, bundle.Request{Platforms: []warm.Platform{amd64}}, app+":1")
	good, err := os.ReadFile(file)
	must(t, err)
	layer := img.Variants[0].Layers[0].Content.Bytes()
	must(t, os.WriteFile(file, bytes.Replace(good, layer, make([]byte, len(layer)), 1), 0o600))

	url, _ := site(t)
	r := load(t, url, file)[app+":1"]
	if r.Err == nil || !r.Incomplete || len(r.Lacks) != 1 {
		t.Fatalf("%+v", r)
	}
	var want bundle.Want
	want.Add(r)
	var text bytes.Buffer
	must(t, want.Write(&text))
	wanted, err := bundle.ReadWant(&text)
	must(t, err)
	export(t, o, bundle.Output{File: file}, bundle.Request{Have: wanted, Images: wanted.Images})
	if l := list(t, file); len(l.Contents) != 3 || l.Contents[2].Digest != r.Lacks[0].Digest {
		t.Errorf("more or less than the index, a manifest and the layer: %+v", l.Contents)
	}
	// This registry takes no index without all of its manifests.
	if r := load(t, url, file)[app+":1"]; r.Err == nil || r.Incomplete || !strings.Contains(r.Err.Error(), "all of its platforms") {
		t.Errorf("%+v", r)
	}
}

// TestCommonOfClusters takes inventories for one receiver's if they share a member, and leaves out only what all have in one repository.
func TestCommonOfClusters(t *testing.T) {
	a, b, base := content.Sum([]byte("a")), content.Sum([]byte("b")), content.Sum([]byte("base"))
	of := func(d content.Digest, repository string, servers ...string) *bundle.Inventory {
		v := &bundle.Inventory{Servers: servers}
		v.Add(d, repository)
		v.Add(base, repository)
		return v
	}
	for name, c := range map[string]struct {
		all  []*bundle.Inventory
		want []content.Digest
	}{
		"members have changed":  {[]*bundle.Inventory{of(a, "r/x", "1"), of(b, "r/x", "3"), of(b, "r/x", "1", "2", "3")}, []content.Digest{a, b, base}},
		"two clusters":          {[]*bundle.Inventory{of(a, "r/x", "1", "2"), of(b, "r/x", "3", "4")}, []content.Digest{base}},
		"in other repositories": {[]*bundle.Inventory{of(a, "r/x", "1"), of(a, "r/y", "2")}, nil},
	} {
		common := bundle.Common(c.all)
		for _, d := range []content.Digest{a, b, base} {
			if _, has := common.Has(d); has != slices.Contains(c.want, d) {
				t.Errorf("%s: %s: %t", name, d, has)
			}
		}
	}
}

// TestInventorySize writes down what a large site has.
func TestInventorySize(t *testing.T) {
	var v bundle.Inventory
	for n := range 10_000 {
		v.Add(content.Sum(fmt.Append(nil, n)), fmt.Sprintf("docker.io/organisation/application-%d", n/10))
	}
	var text bytes.Buffer
	must(t, v.Write(&text, time.Unix(0, 0)))
	if text.Len() > 1e6 {
		t.Errorf("%d bytes", text.Len())
	}
	var again bundle.Inventory
	must(t, again.Read(&text))
	if at, ok := again.Has(content.Sum([]byte("1234"))); !ok || at != "docker.io/organisation/application-123" {
		t.Errorf("%q %v", at, ok)
	}
	for _, bad := range []string{"sha256:" + strings.Repeat("a", 64), "docker.io/app\nsha256:abc", "hello world", "docker.io/../app"} {
		if err := again.Read(strings.NewReader(bad)); err == nil || !strings.Contains(err.Error(), "line ") {
			t.Errorf("%q: %v", bad, err)
		}
	}
}
