package bundle_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestImagesOnlyInManifestJSON reads what docker 25 and later save of an image that has no tag: index.json does not list it.
func TestImagesOnlyInManifestJSON(t *testing.T) {
	spec := origintest.Spec{Layers: []origintest.Layer{{Size: 1 << 10, Form: origintest.Tar}}}
	tagged := origintest.Build(spec)
	spec.Seed = 1
	untagged := origintest.Build(spec)
	entry := func(img *origintest.Image, tags ...string) object {
		v := img.Variants[0]
		return object{"Config": "blobs/sha256/" + v.Config.Digest.Hex(), "RepoTags": tags, "Layers": []string{"blobs/sha256/" + v.Layers[0].Digest.Hex()}}
	}
	both := tree{}.blobs(tagged, untagged).index(tagged, object{"io.containerd.image.name": "docker.io/library/app:1"}).
		json("manifest.json", []object{entry(tagged, "app:1"), entry(untagged)})
	alone := tree{}.blobs(untagged).index().json("manifest.json", []object{entry(untagged)})
	for name, c := range map[string]struct {
		files      tree
		base, want string
		leftOut    int
	}{
		"beside another":        {both, "", "docker.io/library/app:1", 1},
		"beside another, named": {both, "web:2", "docker.io/library/app:1 docker.io/library/web:2", 0},
		"manifests is null":     {alone, "web:2", "docker.io/library/web:2", 0},
	} {
		dir := t.TempDir()
		for file, body := range c.files {
			must(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, file)), 0o700))
			must(t, os.WriteFile(filepath.Join(dir, file), body, 0o600))
		}
		a, err := bundle.OpenForeign(t.Context(), dir, bundle.Names{Base: c.base})
		must(t, err)
		var names []string
		for _, i := range a.Held() {
			names = append(names, i.Name)
		}
		if got := strings.Join(names, " "); got != c.want || len(a.LeftOut) != c.leftOut {
			t.Errorf("%s: got %s without %v, want %s and %d left out", name, got, a.LeftOut, c.want, c.leftOut)
		}
		must(t, a.Close())
	}
}
