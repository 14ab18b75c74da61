package scenario

import (
	"bytes"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/reports"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/metrics"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// versions are images of one layer of 750 KB. The layers of the first three differ little, and the last is not related to them.
var versions = sync.OnceValue(func() (all []*origintest.Image) {
	for _, v := range [][2]int{{1, 0}, {1, 1}, {1, 2}, {2, 0}} {
		all = append(all, origintest.ImageOf(origintest.LayerVersion(uint64(v[0]), v[1], 2<<20)))
	}
	return all
})

func layerOf(img *origintest.Image) origintest.Item { return img.Variants[0].Layers[0] }

func deltaPath(to *origintest.Image, from ...*origintest.Image) string {
	var d content.Delta
	for _, img := range from {
		d.From = append(d.From, layerOf(img).Digest)
	}
	return blobPath(layerOf(to).Digest) + "/delta?from=" + d.FromText()
}

// slowRate is the rate of a site's line in bytes a second.
const slowRate = 100_000

// site is a tidepool whose upstream is another one.
type site struct {
	*pool
	line *origintest.Line
}

// siteOf starts the n-th site of a centre in a bubble. Tags are revalidated at each request.
func siteOf(t *testing.T, centre *pool, n int, adjust ...func(*plan)) site {
	t.Helper()
	s := site{line: new(origintest.Line)}
	s.line.Rate.Store(slowRate)
	p := plan{
		net: centre.plan.net, registries: map[string]string{"docker.io": centre.url}, file: neverFresh,
		flags:       map[string][]string{"listen": {fmt.Sprintf("127.0.0.1:%d", 6000+n)}, "admin": {fmt.Sprintf("127.0.0.1:%d", 7000+n)}},
		environment: server.Environment{Dial: s.line.Dial(centre.plan.net.DialContext)},
	}
	for _, change := range adjust {
		change(&p)
	}
	s.pool = fill(t, p)
	return s
}

const neverFresh = "tags: [{match: '**', fresh: 0s}]\n"

func withFile(text string) func(*plan) { return func(p *plan) { p.file += text } }

// updating returns a centre, and a site that has the first version as tag 1.
func updating(t *testing.T, adjust ...func(*plan)) (*origintest.Origin, *pool, site) {
	t.Helper()
	o := origintest.New()
	centre := inBubble(t, o, plan{file: neverFresh})
	s := siteOf(t, centre, 0, adjust...)
	s.takes(o, "1", versions()[0])
	return o, centre, s
}

// takes publishes an image and pulls it. It returns the bytes on the line in percent of the image.
func (s site) takes(o *origintest.Origin, tag string, img *origintest.Image) int64 {
	s.t.Helper()
	before := s.line.Bytes.Load()
	o.Put(repo, tag, img)
	if tag == "" {
		tag = img.Top.Digest.String()
	}
	s.pulls(tag, img)
	return 100 * (s.line.Bytes.Load() - before) / img.Size()
}

func (w *pool) deltas() metrics.Deltas {
	if n := docOf[health.Status](w.t, w, "/api/v1/status").Deltas; n != nil {
		return *n
	}
	return metrics.Deltas{}
}

func between(t *testing.T, percent, least, most int64) {
	t.Helper()
	if percent < least || percent > most {
		t.Errorf("the line carried %d %% of the image, want %d to %d", percent, least, most)
	}
}

func TestUpdatesComeAsDeltas(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for name, tag := range map[string]string{"the tag has moved": "1", "a new version tag": "2", "by digest": ""} {
		bubble(t, name, func(t *testing.T) {
			o, centre, s := updating(t)
			between(t, s.takes(o, tag, versions()[1]), 0, 10)
			got, sent := s.deltas(), centre.deltas()
			if got.Applied != 1 || got.Failed != 0 || sent.Made != 1 || got.Received != sent.Sent || got.Saved < 600_000 {
				t.Errorf("site: %+v, centre: %+v", got, sent)
			}
		})
	}
}

func TestPushedImagesComeAsDeltas(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	bubble(t, "pushed to the centre", func(t *testing.T) {
		centre := inBubble(t, origintest.New(), plan{file: withApps})
		s := siteOf(t, centre, 0, func(p *plan) { p.registries[apps] = centre.url + "/v2/" + apps })
		for i, img := range versions()[:2] {
			layer := layerOf(img)
			for _, b := range img.Blobs {
				centre.blob(apps+"/app", b.Content.Bytes())
			}
			manifest := img.Top.Content.Bytes()
			centre.manifest(apps+"/app", fmt.Sprint(i), manifest).is(t, http.StatusCreated)
			s.line.Bytes.Store(0)
			s.has(fmt.Sprint(apps, "/app/manifests/", i), manifest)
			s.has(apps+"/app/blobs/"+layer.Digest.String(), layer.Content.Bytes())
		}
		between(t, 100*s.line.Bytes.Load()/versions()[1].Size(), 0, 10)
	})
}

func TestPeopleSeeDeltas(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	bubble(t, "site", func(t *testing.T) {
		o, centre, s := updating(t)
		img := versions()[1]
		o.Put(repo, "1", img)
		centre.get(deltaPath(img, versions()[0])+"&wait=1").has(t, "Cache-Status", "tidepool; hit; detail=delta")
		s.get(manifestPath("1")).is(t, http.StatusOK)
		s.get(blobPath(layerOf(img).Digest)).has(t, "Cache-Status", "tidepool; fwd=uri-miss; detail=delta")
		saved := s.deltas().Saved
		if text := string(s.admin("/metrics").body); !strings.Contains(text, fmt.Sprintf("tidepool_delta_saved_bytes_total %d\n", saved)) {
			t.Errorf("the metrics do not say %d", saved)
		}
		s.close()
		s.open()
		if report := docOf[reports.Report](t, s.pool, "/api/v1/report"); report.ByDeltas != saved || saved == 0 {
			t.Errorf("after a restart the report says %d, want %d", report.ByDeltas, saved)
		}
		describedBy(t, s.pool).matches(t, "/api/v1/report", s.admin("/api/v1/report").body)
	})
}

func TestWhenDeltasAreAskedFor(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	t.Parallel()
	for _, c := range []struct {
		fetch string
		rate  int64
		made  uint64
	}{{"auto", 20e6, 1}, {"auto", 30e6, 0}, {"always", 30e6, 1}, {"never", slowRate, 0}} {
		bubble(t, fmt.Sprint(c), func(t *testing.T) {
			o := origintest.New()
			centre := inBubble(t, o)
			s := siteOf(t, centre, 0, withFile("deltas: {fetch: "+c.fetch+"}\n"))
			s.line.Rate.Store(c.rate)
			s.takes(o, "1", versions()[0])
			if c.rate > slowRate { // enough to measure the line
				s.takes(o, "other", origintest.Build(origintest.Spec{Layers: []origintest.Layer{{Size: 9 << 20, Form: origintest.Raw}}}))
			}
			s.takes(o, "2", versions()[1])
			if n := centre.deltas(); n.Made != c.made {
				t.Errorf("%+v", n)
			}
		})
	}
	bubble(t, "a registry is not asked", func(t *testing.T) {
		o := origintest.New()
		s := site{inBubble(t, o, plan{file: "deltas: {fetch: always}\n"}), new(origintest.Line)}
		s.takes(o, "1", versions()[0])
		s.takes(o, "2", versions()[1])
		if n := o.Count(origintest.Where(func(r *origintest.Request) bool { return strings.Contains(r.Path, "delta") })); n > 0 {
			t.Errorf("%d requests for deltas", n)
		}
	})
}

// The site has a process that has not measured its line, and has not heard yet that its upstream is a tidepool.
func TestDeltaAfterRestart(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	bubble(t, "site", func(t *testing.T) {
		o, _, s := updating(t)
		img := versions()[1]
		o.Put(repo, "1", img)
		s.get(manifestPath("1")).is(t, http.StatusOK)
		s.close()
		s.open()
		s.line.Bytes.Store(0)
		s.get(blobPath(layerOf(img).Digest)).brings(t, layerOf(img).Content)
		between(t, 100*s.line.Bytes.Load()/img.Size(), 0, 15)
	})
}

func TestLayerFlowsWhileDeltaIsMade(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	bubble(t, "the centre must fetch the old layer again", func(t *testing.T) {
		o, centre, s := updating(t)
		old := layerOf(versions()[0]).Digest
		centre.close()
		centre.plan.dir = t.TempDir()
		centre.open()
		o.When(origintest.GET, origintest.Of(old)).Delay(8 * time.Second)
		between(t, s.takes(o, "1", versions()[1]), 35, 55) // the client waits for five seconds, and 300 KB come in the other three
		if n := s.deltas(); n.Applied != 1 {
			t.Errorf("%+v", n)
		}
	})
}

func TestDeltaIsMadeOnceForTenSites(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	bubble(t, "sites", func(t *testing.T) {
		o, centre, first := updating(t)
		sites := []site{first}
		for n := 1; n < 10; n++ {
			sites = append(sites, siteOf(t, centre, n))
			sites[n].takes(o, "1", versions()[0])
		}
		crowd(len(sites), func(n int) { between(t, sites[n].takes(o, "1", versions()[1]), 0, 10) })
		if n := centre.deltas(); n.Made != 1 || o.Bytes(origintest.Of(layerOf(versions()[1]).Digest)) != layerOf(versions()[1]).Size {
			t.Errorf("%+v", n)
		}
		centre.close()
		centre.open()
		centre.head(deltaPath(versions()[1], versions()[0])).is(t, http.StatusOK)
	})
}

func TestLayersWithoutDelta(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	old := layerOf(versions()[0]).Digest
	forget := func(w *pool) {
		w.close()
		w.plan.dir = w.t.TempDir()
		w.open()
	}
	for name, update := range map[string]func(*origintest.Origin, *pool, site) *origintest.Image{
		"not related": func(*origintest.Origin, *pool, site) *origintest.Image { return versions()[3] },
		"the old layer is gone at the centre and its registry": func(o *origintest.Origin, centre *pool, _ site) *origintest.Image {
			o.Delete(repo, old)
			forget(centre)
			return versions()[1]
		},
		"the old layer is gone at the site": func(_ *origintest.Origin, _ *pool, s site) *origintest.Image {
			s.close()
			removeBlob(s.t, s.plan.dir, old)
			s.open()
			return versions()[1]
		},
		"the centre makes none": func(_ *origintest.Origin, centre *pool, _ site) *origintest.Image {
			centre.plan.file += "deltas: {processors: 0}\n"
			forget(centre)
			return versions()[1]
		},
	} {
		bubble(t, name, func(t *testing.T) {
			o, centre, s := updating(t)
			between(t, s.takes(o, "1", update(o, centre, s)), 100, 102)
			if n := s.deltas(); n != (metrics.Deltas{}) {
				t.Errorf("%+v", n)
			}
		})
	}
}

func TestAddressOfDelta(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	bubble(t, "centre", func(t *testing.T) {
		o := origintest.New()
		old, img := versions()[0], versions()[1]
		o.Put(repo, "1", old)
		o.Put(repo, "2", img)
		w, path := inBubble(t, o), deltaPath(img, old)
		slow := o.When(origintest.GET, origintest.Of(layerOf(img).Digest)).Delay(7 * time.Second)
		w.get(path).is(t, http.StatusAccepted)
		w.get(path+"&wait=1").has(t, "Retry-After", "1")
		a := w.get(path + "&wait=1")
		slow.End()
		a.has(t, "Docker-Content-Digest", content.Sum(a.body).String(), "Etag", `"`+content.Sum(a.body).String()+`"`)
		var got bytes.Buffer
		from := []cache.DeltaLayer{{ReaderAt: layerOf(old).Content, Size: layerOf(old).Size}}
		err := new(cache.DeltaCodec).Apply(t.Context(), &got, bytes.NewReader(a.body), cache.DeltaTarget{Digest: layerOf(img).Digest, Size: layerOf(img).Size}, from)
		if err != nil || !layerOf(img).Digest.Names(got.Bytes()) {
			t.Errorf("%v: %v", a, err)
		}
		if part := w.get(path, "Range", "bytes=10-"); part.status != http.StatusPartialContent || !bytes.Equal(part.body, a.body[10:]) {
			t.Errorf("a range: %v", part)
		}
		w.get(path, "Range", "bytes=10-", "If-Range", `"other"`).is(t, http.StatusOK)
		w.get(path, "Range", "bytes=9999999-").is(t, http.StatusRequestedRangeNotSatisfiable)
		w.get(blobPath(content.Sum(a.body))).is(t, http.StatusNotFound)
		var nine content.Delta
		for i := range byte(9) {
			nine.From = append(nine.From, content.Sum([]byte{i}))
		}
		base := blobPath(layerOf(img).Digest) + "/delta"
		for _, wrong := range []string{base, base + "?from=", base + "?from=sha256:1", base + "?from=" + nine.FromText(), path + "&from=x",
			deltaPath(img, img), deltaPath(img, old, old)} {
			w.get(wrong).is(t, http.StatusBadRequest)
		}
		o.Put(repo, "delta", old)
		w.get(manifestPath("delta")).brings(t, old.Top.Content)
	})
}

func TestRangesComeFromDelta(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	t.Parallel()
	bubble(t, "site", func(t *testing.T) {
		o, _, s := updating(t)
		layer := layerOf(versions()[1])
		o.Put(repo, "1", versions()[1])
		s.get(manifestPath("1")).is(t, http.StatusOK)
		s.line.Bytes.Store(0)
		if a := s.get(blobPath(layer.Digest), "Range", "bytes=200000-499999"); !bytes.Equal(a.body, layer.Content.Bytes()[200000:500000]) {
			t.Errorf("%v", a)
		}
		s.get(blobPath(layer.Digest)).brings(t, layer.Content)
		between(t, 100*s.line.Bytes.Load()/layer.Size, 0, 10)
	})
}
