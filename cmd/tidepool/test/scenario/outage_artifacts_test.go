package scenario

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// testArtifact is a manifest with two files.
type testArtifact struct {
	content.Descriptor
	config *origintest.Content
	files  [2]*origintest.Content
}

func descriptorOf(mediaType string, c *origintest.Content) content.Descriptor {
	return content.Descriptor{MediaType: mediaType, Digest: c.Digest(), Size: c.Size()}
}

func putJSON(o *origintest.Origin, tag string, m content.Manifest) content.Descriptor {
	text, _ := json.Marshal(m) // it has only texts and numbers
	return descriptorOf(m.MediaType, o.PutManifest(repo, tag, m.MediaType, origintest.Bytes(text)))
}

func putFiles(o *origintest.Origin, tag string, seed uint64, size int64) (a testArtifact) {
	a.config = o.PutBlob(repo, origintest.Bytes([]byte("{}")))
	m := content.Manifest{SchemaVersion: 2, MediaType: content.TypeImage, Config: descriptorOf("application/vnd.oci.empty.v1+json", a.config)}
	for i := range a.files {
		a.files[i] = o.PutBlob(repo, origintest.Synthetic(2*seed+uint64(i), size))
		m.Layers = append(m.Layers, descriptorOf("application/zip", a.files[i]))
	}
	a.Descriptor = putJSON(o, tag, m)
	return a
}

// takes has a tool resolve a tag, and fetch one blob of an artifact.
func (w *pool) takes(tag string, a testArtifact, blob *origintest.Content) {
	w.t.Helper()
	w.get(manifestPath(tag)).is(w.t, http.StatusOK)
	w.get(digestPath(a.Digest)).is(w.t, http.StatusOK)
	w.get(blobPath(blob.Digest())).brings(w.t, blob)
}

func TestArtifactConsistsOfWhatClientsHaveFetched(t *testing.T) {
	for _, hasIndex := range []bool{false, true} {
		bubble(t, map[bool]string{false: "a manifest", true: "an index"}[hasIndex], func(t *testing.T) {
			o := origintest.New()
			w := inBubble(t, o, plan{file: "in_use: {prefetch: true}"})
			publish := func(seed uint64) testArtifact {
				a := putFiles(o, "1", seed, 1<<10)
				if hasIndex { // as a provider has, whose clients are on none of the nodes' platforms
					entries := []content.Descriptor{putFiles(o, "", seed+100, 1<<10).Descriptor, a.Descriptor}
					entries[0].Platform = &content.Platform{OS: "linux", Architecture: "amd64"}
					entries[1].Platform = &content.Platform{OS: "darwin", Architecture: "arm64"}
					putJSON(o, "1", content.NewIndex(entries))
				}
				return a
			}
			expect := func(status string, downloads int) {
				t.Helper()
				time.Sleep(2 * time.Hour)
				w.survives(status)
				if got := o.Count(origintest.Blob, origintest.GET); got != downloads {
					t.Errorf("%d blobs were downloaded, want only the %d that clients have requested", got, downloads)
				}
			}
			a := publish(0)
			w.takes("1", a, a.config)
			expect("0 of 0", 1)
			w.takes("1", a, a.files[1])
			expect("1 of 1", 2)

			a = publish(1)
			w.get(manifestPath("1")).is(t, http.StatusOK)
			expect("0 of 1, tag moved", 2)
			w.takes("1", a, a.files[1])
			expect("1 of 1", 3)
			o.When().Status(http.StatusServiceUnavailable)
			w.takes("1", a, a.files[1])
		})
	}
}

func TestArtifactIsNotSafeBeforeItsFileHasArrived(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		w := inBubble(t, o)
		a := putFiles(o, "1", 0, 100<<10)
		o.When(origintest.Blob).Pace(1 << 10)
		time.AfterFunc(time.Minute, func() { w.survives("0 of 1, pending") })
		w.takes("1", a, a.files[0])
		time.Sleep(time.Minute)
		w.survives("1 of 1")
	})
}

func TestSignatureIsNotInUseOfItsOwn(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		w := inBubble(t, o)
		image := o.PutImage(repo, "1", origintest.Spec{})
		payload := origintest.Bytes([]byte("a signature"))
		signature := o.PutArtifact(repo, image.Top.Descriptor, "application/vnd.cncf.notary.signature", payload)
		w.get(digestPath(signature.Top.Digest)).is(t, http.StatusOK)
		w.get(blobPath(payload.Digest())).brings(t, payload)
		time.Sleep(time.Minute)
		w.survives("0 of 0")
	})
}

// Each day's database has a tag of its own, and is used more often and more recently than the image.
func TestDailyArtifactsDoNotCrowdOutImages(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		w := inBubble(t, o, plan{flags: map[string][]string{"disk": {"2MiB"}, "memory": {"64KiB"}}})
		image := o.PutImage(repo, "app", origintest.Spec{Layers: []origintest.Layer{{Size: 600 << 10, Form: origintest.Raw}}})
		for range 2 {
			w.runs("app", image)
			time.Sleep(13 * time.Hour)
		}
		for i, tag := range []string{"monday", "tuesday", "wednesday"} {
			a := putFiles(o, tag, uint64(i), 500<<10)
			for range 3 {
				w.takes(tag, a, a.files[0])
				time.Sleep(7 * time.Hour)
			}
		}
		if r := docOf[health.Status](t, w, "/api/v1/status").Outage; len(r.AtRisk) != 1 || r.AtRisk[0].Image != "docker.io/"+repo+":monday" {
			t.Errorf("%+v are at risk, want only the oldest database", r.AtRisk)
		}
		o.When().Status(http.StatusServiceUnavailable)
		w.runs("app", image)
	})
}

func TestOversizedModelDoesNotCostListedImagesTheirSecondCopies(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		hub := origintest.New()
		var clock atomic.Int64
		now := func() time.Time { return time.Now().Add(time.Duration(clock.Load())) }
		f := startFleet(t, hub, 3, fleetSetup{isFull: true, tagRule: "fresh: 24h", now: now})
		var models []testArtifact
		for i := range 6 { // some have their large file at each member
			models = append(models, putFiles(hub, fmt.Sprint("model", i), uint64(i), 1700<<10))
		}
		for _, w := range f.members[:2] { // a member ignores a client's repeated request for an hour
			for i, model := range models {
				w.takes(fmt.Sprint("model", i), model, model.files[0])
			}
			clock.Add(int64(13 * time.Hour)) // members that wait so long would cost minutes
			time.Sleep(time.Minute)
		}
		f.fillDisks(1)
		images := map[string]*origintest.Image{}
		var names []string
		for i := range 8 {
			spec := origintest.Spec{Seed: uint64(100 + i), Layers: []origintest.Layer{{Size: 100 << 10, Form: origintest.Raw}}}
			images[fmt.Sprint(i)] = hub.PutImage(repo, fmt.Sprint(i), spec)
			names = append(names, fmt.Sprint("app:", i))
		}
		f.members[0].replacesList(listOf(names...))
		time.Sleep(3 * time.Minute)

		hub.When().Status(http.StatusServiceUnavailable)
		f.stopWithoutHandover(f.members[2])
		f.members[2].close()
		f.settle()
		for tag, image := range images {
			f.members[0].runs(tag, image)
		}
	})
}

func TestWhyNamesOnlyTheMissingFilesThatClientsOfAnArtifactNeed(t *testing.T) {
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		hub := origintest.New()
		f := startFleet(t, hub, 1, fleetSetup{isFull: true})
		w := f.members[0]
		chart := putFiles(hub, "1", 0, 200<<10)
		w.takes("1", chart, chart.config)
		w.takes("1", chart, chart.files[0])
		time.Sleep(time.Hour)
		hub.When().Status(http.StatusServiceUnavailable)
		w.why("app:1", nil, http.StatusOK, chart.Digest.String())
		if page := w.why("app:1", nil, http.StatusOK); strings.Contains(page, "is not cached") {
			t.Errorf("want no complaint about the file that no client takes:\n%s", page)
		}

		hub.Heal()
		time.Sleep(time.Hour)
		for i := 1; w.store.Holds(chart.files[0].Digest()) && i < 50; i++ {
			image := hub.PutImage(repo, "build", origintest.Spec{Seed: uint64(i), Layers: []origintest.Layer{{Size: 400 << 10, Form: origintest.Raw}}})
			w.runs("build", image)
			w.runs("build", image)
			time.Sleep(time.Minute)
		}
		time.Sleep(time.Hour)
		f.restart(false, w) // the file is small enough to stay in memory
		hub.When().Status(http.StatusServiceUnavailable)
		w.get(blobPath(chart.files[0].Digest())).is(t, http.StatusBadGateway)
		w.why("app:1", nil, http.StatusBadGateway, chart.files[0].Digest().String()+", which is not cached")
	})
}
