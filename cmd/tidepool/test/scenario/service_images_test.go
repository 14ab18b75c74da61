package scenario

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/images"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestImages checks what is said of stored images, and that an offline server lists only tags that it can serve.
func TestImages(t *testing.T) {
	t.Parallel()
	bubble(t, "images", func(t *testing.T) {
		registry := origintest.New()
		layers := []origintest.Layer{{Size: 1000, Form: origintest.Raw}}
		index := registry.PutImage(repo, "multi", origintest.Spec{Platforms: []string{"linux/amd64", "linux/arm64"}, Layers: layers})
		whole := registry.PutImage(repo, "one", origintest.Spec{Seed: 1, Layers: layers})
		registry.PutImage(repo, "never", origintest.Spec{Seed: 2})
		w := inBubble(t, registry)
		images := func(search string) (doc images.Images) {
			t.Helper()
			a := w.admin("/api/v1/images?search=" + search)
			if err := json.Unmarshal(a.body, &doc); err != nil {
				t.Fatalf("%v: %v", a, err)
			}
			return doc
		}
		w.pulls("one", whole)
		w.get(manifestPath("multi")).is(t, 200)
		first := index.Manifests[0] // one platform of two
		w.get(digestPath(first.Digest)).is(t, 200)
		var m struct {
			Config struct{ Digest string }
			Layers []struct{ Digest string }
		}
		if err := json.Unmarshal(first.Content.Bytes(), &m); err != nil {
			t.Fatal(err)
		}
		for _, blob := range append(m.Layers, m.Config) {
			w.get("/v2/"+repo+"/blobs/"+blob.Digest).is(t, 200)
		}
		w.get("/v2/"+repo+"/tags/list").is(t, 200)

		time.Sleep(50 * time.Minute)
		w.pulls("one", whole)
		got := images("").Images
		if len(got) != 2 || got[0].Image != "docker.io/"+repo+":multi" || got[0].Whole || !slices.Equal(got[0].Platforms, []string{"linux/amd64"}) ||
			!got[1].Whole || got[1].Size < 1000 || got[1].Pinned || time.Since(got[1].Pulled) > time.Minute {
			t.Errorf("%+v", got)
		}
		if got := images("one").Images; len(got) != 1 {
			t.Errorf("%+v", got)
		}
		shared := registry.PutImage(repo, "shared", origintest.Spec{Seed: 3, Platforms: []string{"linux/amd64", "linux/arm64"},
			Layers: []origintest.Layer{{Size: 1 << 20, Form: origintest.Raw, Shared: true}}})
		w.pulls("shared", shared)
		if got := images("shared").Images; len(got) != 1 || !got[0].Whole || got[0].Size > 3<<19 {
			t.Errorf("%+v; a layer of two platforms is stored once", got)
		}
		w.registries().SetOffline("", true)
		if list := string(w.get("/v2/" + repo + "/tags/list").body); strings.Contains(list, "never") || !strings.Contains(list, `"one"`) {
			t.Errorf("offline: %s", list)
		}
	})
}
