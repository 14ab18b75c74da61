package scenario

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func (w *pool) hasTags(repo, want string) {
	w.t.Helper()
	if a := w.get("/v2/" + repo + "/tags/list"); !strings.Contains(string(a.body), `"tags":["`+strings.ReplaceAll(want, " ", `","`)+`"]`) {
		w.t.Errorf("%s, want %s", a.body, want)
	}
}

// TestRulesForSomeTags has rules for different tags of one repository. Each counts only its own.
func TestRulesForSomeTags(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		w := hosting(t, `push: {rules: [{on: "apps.test/a:v[0-9]*", immutable: true}, {on: "**:{prod,env-*}"}, {on: "apps.test/*:pr-*", newest: 1},
  {on: apps.test/**, newest: 2}]}`)
		for tag := range strings.FieldsSeq("v1 prod env-test 1 2 3 pr-1 pr-2 pr-3") {
			w.image("a", tag, "layer "+tag)
			time.Sleep(time.Minute)
		}
		other := w.image("a", "prod", "another layer")
		w.manifest("a", "v1", other).refuses(t, 403, "DENIED")
		time.Sleep(2 * time.Hour)
		w.hasTags("a", "2 3 env-test pr-3 prod v1")
	})
}

// TestPulledTagIsNotOld pulls a tag while newer ones are pushed, and then no more.
func TestPulledTagIsNotOld(t *testing.T) {
	testenv.Slow(t)
	for rule, want := range map[string]string{"newest: 2": "3 4", "keep: 2d": "3 4", "newest: 1, keep: 20h": "4"} {
		bubble(t, rule, func(t *testing.T) {
			w := hosting(t, "push: {rules: [{on: apps.test/**, "+rule+"}]}\n")
			prod := w.image("a", "prod", "layer")
			for i := range 5 {
				w.has("a/manifests/prod", prod)
				w.image("a", fmt.Sprint(i), fmt.Sprint("layer", i))
				time.Sleep(18 * time.Hour)
			}
			w.hasTags("a", want+" prod")
			time.Sleep(3 * 24 * time.Hour)
			w.get("/v2/a/manifests/prod").is(t, 404)
		})
	}
}

// TestPushToVirtualUpstream pushes an image whose layer only another member of the virtual upstream has. Who may not pull it there does
// not get it by its digest.
func TestPushToVirtualUpstream(t *testing.T) {
	for rule, status := range map[string]int{"": 201, "{who: anyone, deny: pull, on: 'docker.io/**'}, ": 400} {
		bubble(t, fmt.Sprint(status), func(t *testing.T) {
			o, layer := origintest.New(), []byte("an old layer")
			o.PutBlob("acme/app", origintest.Bytes(layer))
			w := inBubble(t, o, plan{file: "access: {rules: [" + rule + "{who: anyone, may: [pull, push]}]}\ndefault_upstream: both.test\n" +
				"upstreams: {apps.test: {type: hosted}, both.test: {type: virtual, of: [apps.test, docker.io]}}"})
			w.blob("acme/app", []byte("{}"))
			w.manifest("acme/app", "1", manifestOf(nil, layer)).is(t, status)
			w.get("/v2/apps.test/acme/app/blobs/"+content.Sum(layer).String()).is(t, map[int]int{201: 200, 400: 404}[status])
		})
	}
}

// With a bucket, an uploaded blob stays at one member until its manifest is pushed. Docker checks each blob after it has uploaded it.
func TestUploadToAVirtualUpstreamIsFoundAtEveryMember(t *testing.T) {
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		hub := origintest.New()
		f := startFleet(t, hub, 3, fleetSetup{hasBucket: true, upstreams: "all.test: {type: virtual, of: [docker.io, " + apps + "]}"})
		for _, status := range []int{http.StatusNotFound, http.StatusForbidden, http.StatusServiceUnavailable} {
			hub.Heal()
			hub.When().Status(status)
			name := fmt.Sprint("all.test/acme/app", status)
			for i, w := range f.members {
				layer := fmt.Appendf(nil, "layer %d of %s", i, name)
				path := "/v2/" + name + "/blobs/" + content.Sum(layer).String()
				w.head(path).is(t, http.StatusNotFound)
				w.blob(name, layer)
				for _, other := range f.members {
					if a := other.head(path); a.status != http.StatusOK {
						t.Errorf("with %d from the first upstream, %s responds with %v, want 200", status, other.cluster.Self(), a)
					}
				}
			}
		}
	})
}

func TestConditionalPullKeepsATag(t *testing.T) {
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		w := hosting(t, "push: {rules: [{on: apps.test/**, keep: 2d}]}\n")
		etag := `"` + content.Sum(w.image("a", "prod", "layer")).String() + `"`
		w.image("a", "unused", "another layer")
		for range 5 {
			time.Sleep(18 * time.Hour)
			w.get("/v2/a/manifests/prod", "If-None-Match", etag).is(t, http.StatusNotModified)
		}
		w.hasTags("a", "prod")
	})
}
