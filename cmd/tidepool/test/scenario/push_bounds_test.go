package scenario

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cache/warm"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// inBothStores runs a test with a hosted registry on the disk, and with one in a bucket.
func inBothStores(t *testing.T, test func(t *testing.T, w *pool)) {
	t.Parallel()
	for name, hasBucket := range map[string]bool{"disk": false, "bucket": true} {
		bubble(t, name, func(t *testing.T) {
			test(t, startFleet(t, origintest.New(), 1, fleetSetup{hasBucket: hasBucket}).members[0])
		})
	}
}

func TestListOfReferrersLeavesOutLargeAnnotationsWhenFull(t *testing.T) {
	testenv.Slow(t)
	inBothStores(t, func(t *testing.T, w *pool) {
		name := apps + "/a"
		image := w.image(name, "1", "layer")
		const large = 5
		for i := range large + 1 {
			text := strings.Repeat("x", 1<<20)
			if i == large {
				text = "small"
			}
			referrer := manifestOf(desc{"subject": descOf(imageType, image), "artifactType": "test/report", "annotations": desc{fmt.Sprint(i): text}})
			w.manifest(name, content.Sum(referrer).String(), referrer).is(t, http.StatusCreated)
			w.has(name+"/manifests/"+content.Sum(referrer).String(), referrer)
		}
		body := w.get("/v2/" + name + "/referrers/" + content.Sum(image).String() + "?artifactType=test/report").body
		list, err := content.ReadManifest(body)
		if err != nil || len(list.Manifests) != large+1 || len(body) > content.MaxManifest || !strings.Contains(string(body), "small") {
			t.Errorf("%d referrers in %d bytes (%v), want all of them within 4 MiB, and the small annotation", len(list.Manifests), len(body), err)
		}
	})
}

// The limit is that of the walk with which backups and pins find the parts of an image.
func TestPushIsRefusedIfABackupCouldNotFollowItsIndexes(t *testing.T) {
	inBothStores(t, func(t *testing.T, w *pool) {
		name := apps + "/a"
		image := w.image(name, "1", "layer")
		levels := []desc{descOf(imageType, image)}
		for depth := 1; depth <= 4; depth++ {
			index := indexOf(nil, levels[depth-1])
			w.manifest(name, fmt.Sprint("depth", depth), index).is(t, http.StatusCreated)
			levels = append(levels, descOf(indexType, index))
		}
		subject := desc{"subject": levels[0]}
		w.manifest(name, "attached", indexOf(subject, levels[2])).is(t, http.StatusCreated)
		w.manifest(name, "too-deep", indexOf(subject, levels[3])).refuses(t, http.StatusBadRequest, "MANIFEST_INVALID")
		tooDeep := indexOf(nil, levels[0], levels[4])
		w.manifest(name, "too-deep", tooDeep).refuses(t, http.StatusBadRequest, "MANIFEST_INVALID")
		w.has(name+"/manifests/too-deep", nil)

		central := upstream.Config{Name: apps, Endpoints: []string{w.url + "/v2/" + apps}}
		source, err := upstream.New([]upstream.Config{central}, upstream.Options{Dial: w.plan.net.DialContext})
		if err != nil {
			t.Fatal(err)
		}
		defer source.Close()
		for _, tag := range []string{"1", "depth4"} {
			if _, err := warm.ContentsOf(t.Context(), source, content.Ref{Registry: apps, Repo: "a"}.Tagged(tag), nil); err != nil {
				t.Errorf("a backup cannot take %s: %v", tag, err)
			}
		}

		w.send("PUT", at(name, "restored"), tooDeep, "Content-Type", indexType, content.ImportHeader, "1").is(t, http.StatusCreated)
		w.has(name+"/manifests/restored", tooDeep)
	})
}

func TestClientsCannotPushInvalidOrCountlessDescriptors(t *testing.T) {
	inBothStores(t, func(t *testing.T, w *pool) {
		name := apps + "/a"
		for entries, why := range map[string]string{
			`"layers":[{"digest":"sha256:xyz","size":1}]`:                        "sha256:xyz",
			`"layers":[],"config":{"digest":"md5:00","size":1}`:                  "md5:00",
			`"manifests":[{"digest":"sha256:xyz","size":1}]`:                     "sha256:xyz",
			`"layers":[` + strings.Repeat("{},", content.MaxDescriptors) + `{}]`: "more than 10000 descriptors",
		} {
			body := []byte(`{"schemaVersion":2,` + entries + `}`)
			refusal := w.send("PUT", at(name, "odd"), body)
			refusal.refuses(t, http.StatusBadRequest, "MANIFEST_INVALID")
			if !strings.Contains(string(refusal.body), why) {
				t.Errorf("got %s, want %q", refusal.body, why)
			}
			w.send("PUT", at(name, "restored"), body, content.ImportHeader, "1").is(t, http.StatusCreated)
			w.has(name+"/manifests/restored", body)
		}
	})
}

func TestManifestWithCountlessDescriptorsIsNotPulled(t *testing.T) {
	bubble(t, "at the limit and beyond", func(t *testing.T) {
		o := origintest.New()
		o.When().Header("Cache-Status", "tidepool; hit") // any registry can claim that
		w := inBubble(t, o)
		for n, isServed := range map[int]bool{content.MaxDescriptors: true, content.MaxDescriptors + 1: false} {
			body := []byte(`{"schemaVersion":2,"layers":[` + strings.Repeat("{},", n-1) + `{}]}`)
			o.PutManifest(repo, fmt.Sprint(n), imageType, origintest.Bytes(body))
			got := string(w.get(manifestPath(fmt.Sprint(n))).body)
			if (got == string(body)) != isServed || strings.Contains(got, "more than 10000 descriptors") == isServed {
				t.Errorf("%d descriptors: got %.300s, want it served: %t", n, got, isServed)
			}
		}
	})
}
