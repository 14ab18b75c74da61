package scenario

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/proxy/admin"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestWarmByHandAsks checks that tidepool warm asks the registry, even if the tag is fresh or was missing a moment ago,
// because the image may just have been pushed.
func TestWarmByHandAsks(t *testing.T) {
	bubble(t, "pushed just now", func(t *testing.T) {
		o := origintest.New()
		w := inBubble(t, o)
		order := admin.WarmOrder{Images: []string{"app"}, Referrers: "never"}
		ends, _ := w.warms(order)
		ended(t, ends, app+":latest", "failed", "404")
		for seed := range uint64(3) {
			img := o.PutImage(repo, "latest", origintest.Spec{Seed: seed})
			costs := o.Count(origintest.HEAD)
			ends, _ := w.warms(order)
			if e := ends[app+":latest"]; e.State != "fetched" || e.Digest != img.Top.Digest.String() {
				t.Errorf("pushed for the %d. time: %+v", seed+1, e)
			}
			if n := o.Count(origintest.HEAD) - costs; n > 1 {
				t.Errorf("it costs %d HEADs", n)
			}
			w.pulls("latest", img)
		}
	})
}

// TestPinPlatforms checks that a pin for one platform does not count for another, and that both are kept.
func TestPinPlatforms(t *testing.T) {
	bubble(t, "one after the other", func(t *testing.T) {
		o := origintest.New()
		img := o.PutImage(repo, "latest", origintest.Spec{Platforms: []string{"linux/amd64", "linux/arm64"}})
		w := inBubble(t, o)
		for _, platform := range []string{"linux/amd64", "linux/arm64"} {
			ends, _ := w.warms(admin.WarmOrder{Images: []string{"app"}, Referrers: "never", Pin: true, Platforms: []string{platform}})
			if e := ends[app+":latest"]; e.State != "fetched" || !e.Pinned {
				t.Errorf("%s: %+v", platform, e)
			}
		}
		o.When().Drop()
		time.Sleep(time.Hour)
		w.pulls("latest", img)
		if _, list := w.pinned(); len(list.Pins) != 1 || list.Pins[0].Parts < len(img.Blobs)+len(img.Manifests) {
			t.Errorf("%+v", list)
		}
	})
}

// TestWarmWithoutAPart checks that everything else of an image is fetched if the registry lacks a part, and that the
// missing part is reported.
func TestWarmWithoutAPart(t *testing.T) {
	for name, lack := range map[string]func(o *origintest.Origin, img *origintest.Image) string{
		"a platform's manifest": func(o *origintest.Origin, img *origintest.Image) string {
			d := img.Variants[1].Manifest.Digest
			o.When(origintest.Ref(d.String())).Status(404)
			return d.String()
		},
		"a layer": func(o *origintest.Origin, img *origintest.Image) string {
			d := img.Variants[1].Layers[0].Digest
			o.When(origintest.Ref(d.String())).Status(404)
			return d.String()
		},
	} {
		bubble(t, name, func(t *testing.T) {
			o := origintest.New()
			img := o.PutImage(repo, "latest", origintest.Spec{Platforms: []string{"linux/amd64", "linux/arm64"}})
			missing := lack(o, img)
			w := inBubble(t, o)
			var said strings.Builder
			err := w.warm(t.Context(), admin.WarmOrder{Images: []string{"app"}, Referrers: "never", Pin: true}, func(line []byte) error {
				said.Write(line)
				return nil
			})
			if text := said.String(); err != nil || !strings.Contains(text, `"state":"fetched"`) ||
				!strings.Contains(text, `"missing":["`+missing) || !strings.Contains(text, `"partly":1`) {
				t.Errorf("%v, %s", err, text)
			}
			o.When().Drop()
			time.Sleep(time.Hour)
			w.get(manifestPath("latest")).brings(t, img.Top.Content)
			w.get(digestPath(img.Variants[0].Manifest.Digest)).brings(t, img.Variants[0].Manifest.Content)
			for _, l := range img.Variants[0].Layers {
				w.get(blobPath(l.Digest)).brings(t, l.Content)
			}
		})
	}
}

// TestWarmUnusualManifests checks the caches of BuildKit, whose index lists layers, and images of Windows, whose
// manifest names layers that few registries have.
func TestWarmUnusualManifests(t *testing.T) {
	bubble(t, "both", func(t *testing.T) {
		o := origintest.New()
		layer, config := o.PutBlob(repo, origintest.Synthetic(1, 1000)), o.PutBlob(repo, origintest.Synthetic(2, 100))
		describe := func(c *origintest.Content, mediaType, more string) string {
			return fmt.Sprintf(`{"mediaType":%q,"digest":%q,"size":%d%s}`, mediaType, c.Digest(), c.Size(), more)
		}
		o.PutManifest(repo, "buildcache", origintest.OCIIndex, origintest.Bytes([]byte(`{"schemaVersion":2,"mediaType":"`+origintest.OCIIndex+`","manifests":[`+
			describe(layer, "application/vnd.oci.image.layer.v1.tar+gzip", "")+","+describe(config, "application/vnd.buildkit.cacheconfig.v0", "")+`]}`)))
		foreign := origintest.Synthetic(3, 5000)
		o.PutManifest(repo, "windows", origintest.DockerManifest, origintest.Bytes([]byte(`{"schemaVersion":2,"mediaType":"`+origintest.DockerManifest+`","config":`+
			describe(config, "application/vnd.docker.container.image.v1+json", "")+`,"layers":[`+
			describe(foreign, "application/vnd.docker.image.rootfs.foreign.diff.tar.gzip", `,"urls":["https://mcr.test/x"]`)+","+
			describe(layer, "application/vnd.docker.image.rootfs.diff.tar.gzip", "")+`]}`)))
		w := inBubble(t, o)
		ends, sum := w.warms(admin.WarmOrder{Images: []string{"app:buildcache", "app:windows"}, Referrers: "never"})
		if b, _ := json.Marshal(sum); sum.Failed > 0 || strings.Contains(string(b), `"partly":1`) {
			t.Errorf("%s, %v", b, ends)
		}
		o.When().Drop()
		w.get(blobPath(layer.Digest())).brings(t, layer)
		w.get(blobPath(config.Digest())).brings(t, config)
	})
}

// TestBuildCacheIsAskedFor checks that the registry is asked at each request for the tag of a build cache, so that the
// next build finds what was just pushed, unless a rule for the name says otherwise.
func TestBuildCacheIsAskedFor(t *testing.T) {
	for rule, want := range map[string]int{"": 4, "tags: [{match: '**/*:buildcache', fresh: 5m}]\n": 1, "tags: [{match: '**', fresh: 5m}]\n": 4} {
		bubble(t, "rule "+rule, func(t *testing.T) {
			o := origintest.New()
			w := inBubble(t, o, plan{file: rule})
			config := o.PutBlob(repo, origintest.Synthetic(2, 100))
			last := ""
			for n := range 4 {
				layer := o.PutBlob(repo, origintest.Synthetic(uint64(10+n), 1000))
				last = fmt.Sprintf(`{"schemaVersion":2,"mediaType":%q,"config":{"mediaType":"application/vnd.buildkit.cacheconfig.v0","digest":%q,"size":%d},`+
					`"layers":[{"mediaType":"application/vnd.oci.image.layer.v1.tar+gzip","digest":%q,"size":1000}]}`,
					origintest.OCIManifest, config.Digest(), config.Size(), layer.Digest())
				o.PutManifest(repo, "buildcache", origintest.OCIManifest, origintest.Bytes([]byte(last)))
				if a := w.get(manifestPath("buildcache")); (string(a.body) == last) != (n < want) {
					t.Errorf("build %d: %v", n, a)
				}
			}
			o.When().Drop()
			if a := w.get(manifestPath("buildcache")); want == 4 && string(a.body) != last {
				t.Errorf("while the registry is down: %v", a)
			}
		})
	}
}
