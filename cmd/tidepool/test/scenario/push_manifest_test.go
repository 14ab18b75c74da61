package scenario

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// missingDigests returns the digests in the details of an error.
func missingDigests(a answered) (all []string) {
	var doc struct {
		Errors []struct{ Detail struct{ Digest string } }
	}
	_ = json.Unmarshal(a.body, &doc)
	for _, e := range doc.Errors {
		all = append(all, e.Detail.Digest)
	}
	return all
}

// TestPushManifests has the rows of manifests that differ from a plain image.
func TestPushManifests(t *testing.T) {
	testenv.Slow(t)
	layer := []byte("layer")
	for name, test := range map[string]func(t *testing.T, w *pool){
		"a manifest before its blobs": func(t *testing.T, w *pool) {
			w.blob("a", []byte("{}"))
			m := manifestOf(nil, layer, []byte("another"))
			a := w.manifest("a", "1", m)
			a.refuses(t, 400, "MANIFEST_BLOB_UNKNOWN")
			if got := missingDigests(a); !slices.Equal(got, []string{content.Sum(layer).String(), content.Sum([]byte("another")).String()}) {
				t.Errorf("details are %v", got)
			}
			w.has("a/manifests/1", nil)
		},
		"an index without some of its images": func(t *testing.T, w *pool) {
			image := w.image("a", "", "layer")
			index := indexOf(nil, descOf(imageType, image), descOf(imageType, layer))
			w.manifest("a", "1", index).refuses(t, 400, "MANIFEST_BLOB_UNKNOWN")
			w.close()
			w.plan.file += "push: {gaps: true}\n"
			w.open()
			w.manifest("a", "1", index).is(t, 201)
			w.has("a/manifests/1", index)
			w.has("a/manifests/"+content.Sum(image).String(), image)
			w.get("/v2/a/manifests/"+content.Sum(layer).String()).refuses(t, 404, "MANIFEST_UNKNOWN")
		},
		"32, 35 and 37 as it came, and again": func(t *testing.T, w *pool) {
			w.blob("a", []byte("{}"))
			m := manifestOf(desc{"artifactType": "application/vnd.nobody.knows", "unknown": desc{"z": 1, "a": 2}})
			for range 2 {
				a := w.manifest("a", "1", m)
				a.is(t, 201)
				a.has(t, "Docker-Content-Digest", content.Sum(m).String(), "Location", "/v2/a/manifests/"+content.Sum(m).String())
			}
			w.has("a/manifests/1", m)
		},
		"a build cache of BuildKit": func(t *testing.T, w *pool) {
			const config = "application/vnd.buildkit.cacheconfig.v0"
			w.blob("a", layer)
			w.blob("a", []byte("{}"))
			index := indexOf(nil, descOf(layerType, layer), descOf(config, []byte("{}")))
			w.manifest("a", "cache", index).is(t, 201)
			time.Sleep(49 * time.Hour) // virtual: two clean-ups of what is not used
			w.has("a/manifests/cache", index)
			w.has("a/blobs/"+content.Sum(layer).String(), layer)
		},
		"a tag changes from image to index": func(t *testing.T, w *pool) {
			image := w.image("a", "1", "layer")
			index := indexOf(nil, descOf(imageType, image))
			for range 2 {
				w.manifest("a", "1", index).is(t, 201)
				w.has("a/manifests/1", index)
				w.manifest("a", "1", image).is(t, 201)
				w.has("a/manifests/1", image)
			}
		},
		"referrers": func(t *testing.T, w *pool) {
			subject := manifestOf(nil, layer)
			d := content.Sum(subject).String()
			signature := manifestOf(desc{"subject": descOf(imageType, subject), "artifactType": "application/sig", "annotations": desc{"k": "v"}})
			w.blob("a", []byte("{}"))
			a := w.manifest("a", content.Sum(signature).String(), signature)
			a.is(t, 201)
			a.has(t, "Oci-Subject", d)
			w.image("a", "1", "layer")
			for path, want := range map[string]int{
				"a/referrers/" + d: 1, "a/referrers/" + d + "?artifactType=application/sig": 1, "a/referrers/" + d + "?artifactType=x": 0,
				"a/referrers/sha256:" + strings.Repeat("0", 64): 0, "nothing/referrers/" + d: 0,
			} {
				a := w.get("/v2/" + path)
				a.is(t, 200)
				a.has(t, "Content-Type", indexType)
				var list struct{ Manifests []map[string]any }
				if err := json.Unmarshal(a.body, &list); err != nil || len(list.Manifests) != want || list.Manifests == nil {
					t.Errorf("%s: %s, want %d entries", path, a.body, want)
				}
			}
			w.has("a/manifests/sha256-"+strings.TrimPrefix(d, "sha256:"), nil)
		},
		"a sha512 digest with tags": func(t *testing.T, w *pool) {
			w.blob("a", []byte("{}"))
			m := manifestOf(nil)
			zero, _ := content.ParseDigest("sha512:" + strings.Repeat("0", 128))
			sum := zero.Hash()
			sum.Write(m)
			d := fmt.Sprintf("sha512:%x", sum.Sum(nil))
			a := w.manifest("a", d+"?tag=one&tag=two", m)
			a.is(t, 201)
			a.has(t, "Docker-Content-Digest", d)
			for _, reference := range []string{d, "one", "two"} {
				w.has("a/manifests/"+reference, m)
			}
			w.get("/v2/a/manifests/one").has(t, "Docker-Content-Digest", d)
			w.manifest("a", zero.String(), m).refuses(t, 400, "DIGEST_INVALID")
		},
		"a large manifest": func(t *testing.T, w *pool) {
			w.blob("a", []byte("{}"))
			m := manifestOf(desc{"x": ""})
			m = manifestOf(desc{"x": strings.Repeat("x", 4<<20-len(m))})
			w.manifest("a", "1", m).is(t, 201)
			w.has("a/manifests/1", m)
			w.manifest("a", "2", append(m, ' ')).refuses(t, 413, "MANIFEST_INVALID")
		},
		"foreign layers": func(t *testing.T, w *pool) {
			w.blob("a", []byte("{}"))
			for kind, status := range map[string]int{
				"application/vnd.docker.image.rootfs.foreign.diff.tar.gzip":    201,
				"application/vnd.oci.image.layer.nondistributable.v1.tar+gzip": 201, layerType: 400,
			} {
				foreign := descOf(kind, layer)
				foreign["urls"] = []string{"https://example.test/layer"}
				w.manifest("a", "1", manifestOf(desc{"layers": []desc{foreign}})).is(t, status)
			}
		},
		"delete": func(t *testing.T, w *pool) {
			image := w.image("a", "1", "layer")
			d := content.Sum(image).String()
			w.manifest("a", "2", image).is(t, 201)
			w.send("DELETE", "/v2/a/manifests/1", nil).is(t, 202)
			w.has("a/manifests/1", nil)
			w.has("a/manifests/2", image)
			w.send("DELETE", "/v2/a/blobs/"+content.Sum(layer).String(), nil).refuses(t, 403, "DENIED")
			w.send("DELETE", "/v2/a/manifests/"+d, nil).is(t, 202)
			w.has("a/manifests/2", nil)
			w.has("a/manifests/"+d, nil)
			w.send("DELETE", "/v2/a/manifests/"+d, nil).refuses(t, 404, "MANIFEST_UNKNOWN")
			if a := w.get("/v2/a/tags/list"); !strings.Contains(string(a.body), `"tags":[]`) {
				t.Errorf("tags: %s", a.body)
			}
			w.manifest("a", "1", image).is(t, 201) // 51: the layer is still there for a push that relies on it
		},
		"clean-up beside a push": func(t *testing.T, w *pool) {
			w.blob("a", []byte("{}"))
			w.blob("a", layer)
			for range 4 { // each HEAD keeps them for a day
				time.Sleep(23 * time.Hour)
				w.head("/v2/a/blobs/"+content.Sum(layer).String()).is(t, 200)
				w.head("/v2/a/blobs/"+content.Sum([]byte("{}")).String()).is(t, 200)
			}
			w.manifest("a", "1", manifestOf(nil, layer)).is(t, 201)
			other := w.blob("a", []byte("unused")).String()
			time.Sleep(26 * time.Hour)
			w.has("a/blobs/"+other, nil)
			w.has("a/blobs/"+content.Sum(layer).String(), layer)
		},
		"children of an index stay": func(t *testing.T, w *pool) {
			image := w.image("a", "", "layer")
			w.manifest("a", "1", indexOf(nil, descOf(imageType, image))).is(t, 201)
			time.Sleep(49 * time.Hour)
			w.has("a/manifests/"+content.Sum(image).String(), image)
			w.has("a/blobs/"+content.Sum(layer).String(), layer)
			w.send("DELETE", "/v2/a/manifests/1", nil).is(t, 202)
			time.Sleep(20 * time.Hour) // still there by its digest
			w.has("a/manifests/"+content.Sum(image).String(), image)
			time.Sleep(7 * time.Hour)
			w.has("a/manifests/"+content.Sum(image).String(), nil)
			w.has("a/blobs/"+content.Sum(layer).String(), nil)
		},
		"push after clean-up": func(t *testing.T, w *pool) {
			image := w.image("a", "1", "layer")
			w.send("DELETE", "/v2/a/manifests/"+content.Sum(image).String(), nil).is(t, 202)
			time.Sleep(26 * time.Hour)
			w.head("/v2/a/blobs/"+content.Sum(layer).String()).is(t, 404)
			w.image("a", "1", "layer")
			w.has("a/manifests/1", image)
			w.has("a/blobs/"+content.Sum(layer).String(), layer)
		},
	} {
		bubble(t, name, func(t *testing.T) { test(t, hosting(t, "")) })
	}
}

// TestPushRules has the rules for pushed images.
func TestPushRules(t *testing.T) {
	bubble(t, "immutable", func(t *testing.T) {
		w := hosting(t, "push: {rules: [{on: apps.test/fixed/**, immutable: true}]}\n")
		image := w.image("fixed/a", "1", "layer")
		w.manifest("fixed/a", "1", image).is(t, 201)
		w.blob("fixed/a", []byte("other"))
		w.manifest("fixed/a", "1", manifestOf(nil, []byte("other"))).refuses(t, 403, "DENIED")
		w.send("DELETE", "/v2/fixed/a/manifests/1", nil).refuses(t, 403, "DENIED")
		w.send("DELETE", "/v2/fixed/a/manifests/"+content.Sum(image).String(), nil).refuses(t, 403, "DENIED")
		w.has("fixed/a/manifests/1", image)
	})
	bubble(t, "newest and keep", func(t *testing.T) {
		w := hosting(t, "push: {rules: [{on: apps.test/**, newest: 2, keep: 3d}]}\n")
		for i := range 5 {
			w.image("a", fmt.Sprint(i), fmt.Sprint("layer", i))
			time.Sleep(time.Hour)
		}
		w.has("a/manifests/0", w.image("b", "x", "layer0"))
		time.Sleep(4 * 24 * time.Hour)
		if a := w.get("/v2/a/tags/list"); !strings.Contains(string(a.body), `"tags":["3","4"]`) {
			t.Errorf("tags: %s", a.body)
		}
	})
}

// TestPushWithCondition moves a tag only if it stands for what the client names.
func TestPushWithCondition(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		w := inBubble(t, origintest.New(), plan{file: "access: {open: true}\nupstreams: {apps.test: {type: hosted}}\n"})
		const repo = "apps.test/app"
		first, second := w.image(repo, "1", "first"), w.image(repo, "2", "second")
		put := func(header, value string) answered {
			return w.send("PUT", "/v2/"+repo+"/manifests/1", second, "Content-Type", "application/vnd.oci.image.manifest.v1+json", header, value)
		}
		put("If-None-Match", "*").refuses(t, 412, "DENIED")
		put("If-Match", `"`+content.Sum(second).String()+`"`).refuses(t, 412, "DENIED")
		put("If-Match", `"1"`).refuses(t, 400, "UNSUPPORTED")
		put("If-None-Match", `"1"`).refuses(t, 400, "UNSUPPORTED")
		w.has(repo+"/manifests/1", first)
		put("If-Match", `"`+content.Sum(first).String()+`"`).is(t, 201)
		w.has(repo+"/manifests/1", second)
	})
}
