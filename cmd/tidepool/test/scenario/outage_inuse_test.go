package scenario

import (
	"cmp"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/proxy/admin"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

var asRuntime = []string{"User-Agent", "containerd/v2.1.4"}

// runs checks that a new node gets the first platform of an image by its tag, as containerd pulls it.
func (w *pool) runs(tag string, image *origintest.Image) {
	w.t.Helper()
	w.resolvesTo(tag, image, asRuntime...)
	first := image.Variants[0]
	for _, m := range []origintest.Item{image.Top, first.Manifest} {
		w.get(digestPath(m.Digest), asRuntime...).brings(w.t, m.Content)
	}
	for _, b := range append([]origintest.Item{first.Config}, first.Layers...) {
		w.get(blobPath(b.Digest), asRuntime...).brings(w.t, b.Content)
	}
}

func (w *pool) resolvesTo(tag string, image *origintest.Image, headers ...string) {
	w.t.Helper()
	w.head(manifestPath(tag), headers...).has(w.t, "Docker-Content-Digest", image.Top.Digest.String())
}

// survival returns the status of the images in use, as "SAFE of ALL" with the reasons.
func (w *pool) survival() string {
	w.t.Helper()
	r := cmp.Or(docOf[health.Status](w.t, w, "/api/v1/status").Outage, &cache.InUseReport{})
	text := fmt.Sprintf("%d of %d", r.Safe, r.InUse)
	for _, risk := range r.AtRisk {
		text += ", " + string(risk.Reason)
	}
	return text
}

func (w *pool) survives(want string) {
	w.t.Helper()
	if got := w.survival(); got != want {
		w.t.Errorf("%s images would survive an outage, want %s", got, want)
	}
}

// TestWhatIsCompleted has a client that lacks nothing ask for a tag.
func TestWhatIsCompleted(t *testing.T) {
	testenv.Slow(t)
	for name, x := range map[string]struct {
		file, agent, want string
		pulls             int // that the registry allows; 0: any number
	}{
		"by default":     {agent: "containerd/2", want: "1 of 1"},
		"for a poller":   {agent: "renovate/41", want: "0 of 0"},
		"never":          {file: "in_use: {complete: never}", agent: "docker/28", want: "0 of 1, completion off"},
		"with a price":   {file: "uplink: {price: 0.09}", agent: "cri-o/1.33", want: "0 of 1, completion off"},
		"always":         {file: "fill: asked\nin_use: {complete: always}", agent: "containers/5", want: "1 of 1"},
		"few pulls left": {agent: "containerd/2", want: "0 of 1, rate limit", pulls: 1},
	} {
		bubble(t, name, func(t *testing.T) {
			o := origintest.New()
			image := o.PutImage(repo, "1", origintest.Spec{Platforms: twoPlatforms})
			if x.pulls > 0 {
				o.RateLimit(x.pulls, day, "192.0.2.1")
			}
			w := inBubble(t, o, plan{file: x.file})
			w.resolvesTo("1", image, "User-Agent", x.agent)
			time.Sleep(30 * time.Second)
			w.survives(x.want)
			if got, want := o.Count(origintest.Blob), map[bool]int{true: 2}[x.want == "1 of 1"]; got != want {
				t.Errorf("%d requests for blobs, want %d: the config and the layer of one platform, or none", got, want)
			}
			if want := "tidepool_images_safe " + x.want[:1]; !strings.Contains(string(w.admin("/metrics").body), want) {
				t.Errorf("the metrics lack %q", want)
			}
		})
	}
}

func TestLazilyReadImageIsLeftAlone(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		image := o.PutImage(repo, "1", largeImage(1, 8<<20))
		w := inBubble(t, o)
		w.get(manifestPath("1"), asRuntime...).is(t, http.StatusOK)
		w.get(blobPath(image.Variants[0].Layers[0].Digest), "Range", "bytes=100-199").is(t, http.StatusPartialContent)
		time.Sleep(time.Hour)
		w.survives("0 of 1, lazy loading")
		if o.Bytes(origintest.Blob) > 4<<20 {
			t.Errorf("%d bytes were downloaded for a range of 100", o.Bytes(origintest.Blob))
		}
	})
}

func TestMovedTagIsPrefetchedOnRequest(t *testing.T) {
	for _, prefetch := range []bool{false, true} {
		bubble(t, fmt.Sprint(prefetch), func(t *testing.T) {
			o := origintest.New()
			w := inBubble(t, o, plan{file: fmt.Sprintf("in_use: {prefetch: %t}", prefetch)})
			w.runs("1", o.PutImage(repo, "1", origintest.Spec{}))
			moved := o.PutImage(repo, "1", origintest.Spec{Seed: 1})
			time.Sleep(10 * time.Minute)
			w.resolvesTo("1", moved)
			time.Sleep(time.Minute)
			w.survives("1 of 1")
			if w.store.Holds(moved.Variants[0].Layers[0].Digest) != prefetch {
				t.Errorf("the new layer is stored: %t, want %t", !prefetch, prefetch)
			}
		})
	}
}

// TestImagesInUseAreEvictedLast fills a small disk with the images of CI jobs and with popular blobs, while nodes only send HEAD.
func TestImagesInUseAreEvictedLast(t *testing.T) {
	testenv.Slow(t)
	bubble(t, "", func(t *testing.T) {
		o, images := origintest.New(), map[string]*origintest.Image{}
		w := inBubble(t, o, plan{flags: map[string][]string{"disk": {"2MiB"}}})
		publish := func(tag string) {
			layers := []origintest.Layer{{Size: 100 << 10, Form: origintest.Raw}, {Size: 70 << 10, Form: origintest.Raw}}
			images[tag] = o.PutImage(repo, tag, origintest.Spec{Seed: uint64(len(images)), Layers: layers})
			w.runs(tag, images[tag])
			time.Sleep(time.Minute)
		}
		regular := []string{"a", "b", "c", "d", "e"}
		for _, tag := range regular {
			publish(tag)
		}
		time.Sleep(day)
		for _, tag := range regular {
			w.resolvesTo(tag, images[tag], asRuntime...)
		}
		for i := range 20 {
			publish(fmt.Sprint("job", i))
			blob := o.PutBlob(repo, origintest.Synthetic(uint64(i), 100<<10))
			for range 5 {
				w.get(blobPath(blob.Digest())).is(t, http.StatusOK)
			}
		}
		o.Forget()
		time.Sleep(3 * time.Hour)
		if n := o.Count(origintest.Blob); n > 0 {
			t.Errorf("%d evicted blobs were fetched again, although there is no room", n)
		}
		if r := w.status(t).Outage; r.Important != len(regular) || r.Safe != r.InUse {
			t.Errorf("want the regular images safe, and no evicted one-off reported: %+v", r)
		}
		o.When().Status(http.StatusServiceUnavailable)
		for _, tag := range regular {
			w.runs(tag, images[tag])
		}
	})
}

// movedTag starts a server at which a node has run one image of a tag, and a poller has seen the next one. Then the CDN fails.
func movedTag(t *testing.T, file string, before func(*pool)) (w *pool, running, moved *origintest.Image) {
	t.Helper()
	o := origintest.New()
	w = inBubble(t, o, plan{file: file})
	running = o.PutImage(repo, "1", origintest.Spec{})
	w.runs("1", running)
	time.Sleep(time.Hour)
	if before != nil {
		before(w)
	}
	moved = o.PutImage(repo, "1", origintest.Spec{Seed: 1})
	time.Sleep(time.Hour)
	w.resolvesTo("1", moved)
	o.When(origintest.Blob).Status(http.StatusServiceUnavailable)
	return w, running, moved
}

func TestWhoGetsAnEarlierImage(t *testing.T) {
	testenv.Slow(t)
	bubble(t, "only runtimes", func(t *testing.T) {
		w, running, moved := movedTag(t, "", nil)
		w.survives("1 of 1")
		for _, agent := range []string{"skopeo/1.22", "crane/0.22", "tidepool/1", "buildkit/0.25", "Go-http-client/1.1"} {
			w.get(manifestPath("1"), asRuntime...).brings(t, running.Top.Content)
			w.get(manifestPath("1"), "User-Agent", agent).brings(t, moved.Top.Content)
		}
		w.head(manifestPath("1"), asRuntime...).has(t, "Cache-Control", "no-store",
			"Warning", `299 - "`+appTag+` is an earlier image: docker.io cannot supply the newer one at present"`)
		w.survives("0 of 1, pending") // a new builder would fail
	})
	bubble(t, "everybody who pulls a pinned tag", func(t *testing.T) {
		w, running, moved := movedTag(t, "", func(w *pool) { w.warms(admin.WarmOrder{Images: []string{"app:1"}, Pin: true}) })
		w.pulls("1", running)
		w.resolvesTo("1", moved)
	})
	for name, x := range map[string]struct {
		file string
		then func(w *pool, running *origintest.Image)
	}{
		"not with fallback: never": {file: "tags: [{match: '**', fallback: never}]"},
		"not after stale_if_error": {file: "tags: [{match: '**', stale_if_error: 1h}]"},
		"not if it is not in use":  {then: func(*pool, *origintest.Image) { time.Sleep(31 * day) }},
		"not if it is recalled": {then: func(w *pool, running *origintest.Image) {
			if _, err := w.store.AddRecalls(cache.Recall{Digest: running.Top.Digest.String(), At: time.Now()}); err != nil {
				w.t.Fatal(err)
			}
		}},
		"not if it is purged": {then: func(w *pool, running *origintest.Image) {
			w.order("POST", "/api/v1/purge", `{"images":["app@`+running.Top.Digest.String()+`"]}`).is(w.t, http.StatusOK)
		}},
	} {
		bubble(t, name, func(t *testing.T) {
			w, running, moved := movedTag(t, x.file, nil)
			if x.then != nil {
				x.then(w, running)
			}
			w.resolvesTo("1", moved, asRuntime...)
		})
	}
}

// TestRunningNodeIsNotDowngraded has the outage begin after one node was given the newer image.
func TestRunningNodeIsNotDowngraded(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		w := inBubble(t, o)
		request := func(node, method, path string) *httptest.ResponseRecorder { // the network in memory has no addresses
			req, res := httptest.NewRequestWithContext(content.WithClient(t.Context(), node), method, path, nil), httptest.NewRecorder()
			req.Header.Set(asRuntime[0], asRuntime[1])
			w.hook.Routes().Proxy.ServeHTTP(res, req)
			return res
		}
		gets := func(node string, want *origintest.Image) {
			t.Helper()
			if got := request(node, http.MethodHead, manifestPath("1")).Header().Get("Docker-Content-Digest"); got != want.Top.Digest.String() {
				t.Errorf("the %s node gets %q, want %s", node, got, want.Top.Digest)
			}
		}
		earlier := o.PutImage(repo, "1", origintest.Spec{})
		w.runs("1", earlier)
		newer := o.PutImage(repo, "1", origintest.Spec{Seed: 1})
		time.Sleep(time.Hour)
		gets("running", newer)
		o.When().Status(http.StatusServiceUnavailable)
		time.Sleep(time.Minute)
		w.close()
		w.open()
		fail := func() { request("new", http.MethodGet, blobPath(newer.Blobs[0].Digest)) }
		gets("new", newer)
		fail()
		gets("running", newer)
		gets("new", earlier)
		gets("new", newer) // only once
		fail()
		time.Sleep(11 * time.Minute)
		gets("new", newer)
	})
}

// TestImagesInUseInCluster checks what the simulation's checker leaves out: that real members share their lists and do each other's work.
func TestImagesInUseInCluster(t *testing.T) {
	testenv.Extended(t) // it waits for completion on the real clock
	t.Parallel()
	o := origintest.New()
	spec := origintest.Spec{Platforms: twoPlatforms, Layers: slices.Repeat([]origintest.Layer{{Size: 1000, Form: origintest.Raw}}, 9)}
	running := o.PutImage(repo, "1", spec)
	all := membersOf(t, o, 3, "tags: [{match: '**', fresh: never}]")
	all[0].resolvesTo("1", running, asRuntime...)
	tick := time.NewTicker(250 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(3 * time.Minute); all[1].survival() != "1 of 1"; <-tick.C {
		if time.Now().After(end) {
			t.Fatalf("%s images would survive, want 1 of 1", all[1].survival())
		}
	}
	spec.Seed = 1
	moved := o.PutImage(repo, "1", spec)
	all[2].resolvesTo("1", moved)
	o.When().Status(http.StatusUnauthorized)
	for _, w := range all {
		w.runs("1", running)
		w.resolvesTo("1", moved)
		w.survives("1 of 1")
	}
}
