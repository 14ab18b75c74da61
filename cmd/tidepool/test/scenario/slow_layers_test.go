package scenario

import (
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// withMovedTag runs a test after a node has pulled the earlier image of a tag that has since moved.
func withMovedTag(t *testing.T, test func(t *testing.T, s *wholeSite, earlier, newer *origintest.Image)) {
	inTopologies(t, directSite, func(t *testing.T, s *wholeSite) {
		earlier := s.hub.PutImage("team/app", "1", origintest.Spec{})
		s.members[0].pullsFrom(hubApp, earlier)
		s.settle()
		test(t, s, earlier, s.hub.PutImage("team/app", "1", origintest.Spec{Seed: 1}))
	})
}

func blobsOf(image *origintest.Image) origintest.Match {
	return origintest.Where(func(r *origintest.Request) bool {
		return slices.ContainsFunc(image.Blobs, func(b origintest.Item) bool { return b.Digest == r.Digest })
	})
}

func TestLayerThatBeginsLateServesNoEarlierImage(t *testing.T) {
	withMovedTag(t, func(t *testing.T, s *wholeSite, _, newer *origintest.Image) {
		s.hub.When(origintest.Blob, blobsOf(newer)).Delay(14 * time.Second)
		s.atOnce(time.Minute, "the pull", func(w *pool) { w.pullsFrom(hubApp, newer) })
	})
}

func TestSilentLayersServeTheEarlierImage(t *testing.T) {
	withMovedTag(t, func(t *testing.T, s *wholeSite, earlier, _ *origintest.Image) {
		s.hub.When(origintest.Blob).Hang()
		s.atOnce(10*time.Second, "the first pull", func(w *pool) { w.pullsFrom(hubApp, earlier) })
		s.atOnce(0, "the next pull", func(w *pool) { w.pullsFrom(hubApp, earlier) })
	})
}

func TestSilenceIsNoHangWhileAnotherLayerArrives(t *testing.T) {
	testenv.Extended(t)
	withMovedTag(t, func(t *testing.T, s *wholeSite, _, newer *origintest.Image) {
		if len(s.members) > 1 { // a member sees only its own downloads
			return
		}
		w := s.members[0]
		large := s.hub.PutBlob("team/large", origintest.Bytes(make([]byte, 1<<20)))
		s.hub.When(origintest.Blob, origintest.Repo("team/large")).Pace(32 << 10)
		s.hub.When(origintest.Blob, origintest.Repo("team/app")).Delay(14 * time.Second)
		done := make(chan struct{})
		go func() {
			defer close(done)
			w.get("/v2/docker.io/team/large/blobs/"+large.Digest().String()).brings(t, large)
		}()
		w.pullsFrom(hubApp, newer)
		<-done
	})
}

func TestWaitingForADownloadSlotIsNoHang(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		f := startFleet(t, origintest.New(), 1, fleetSetup{fetches: 1})
		w := f.members[0]
		w.pullsFrom(hubApp, f.hub.PutImage("team/app", "1", origintest.Spec{}))
		f.settle()
		newer := f.hub.PutImage("team/app", "1", origintest.Spec{Seed: 1})
		cold := f.hub.PutBlob("team/cold", origintest.Bytes([]byte("a layer")))
		f.hub.When(origintest.Blob, origintest.Repo("team/cold")).Delay(20 * time.Second)
		go w.get("/v2/docker.io/team/cold/blobs/" + cold.Digest().String())
		w.settled()
		w.pullsFrom(hubApp, newer)
	})
}

func TestHealthyRegistryGetsNoControlRequest(t *testing.T) {
	withMovedTag(t, func(t *testing.T, s *wholeSite, earlier, newer *origintest.Image) {
		s.hub.Forget()
		s.members[0].pullsFrom(hubApp, newer)
		s.settle()
		if n := s.hub.Count(origintest.Blob, blobsOf(earlier)); n > 0 {
			t.Errorf("got %d requests for the earlier image's layers, want none", n)
		}
	})
}

func TestWebPageForOneLayerFailsOnlyThatLayer(t *testing.T) {
	t.Parallel()
	for name, isPortal := range map[string]bool{"a virus scanner": false, "a captive portal": true} {
		bubble(t, name, func(t *testing.T) {
			o := origintest.New()
			w := inBubble(t, o)
			w.pulls("0", o.PutImage(repo, "0", origintest.Spec{}))
			infected := o.PutImage(repo, "1", origintest.Spec{Seed: 1, Layers: slices.Repeat([]origintest.Layer{{Size: 100}}, 8)})
			layers := infected.Variants[0].Layers
			if isPortal {
				o.When().HTML()
			} else {
				layers = slices.Repeat(layers[:1], 8)
				o.When(origintest.Of(layers[0].Digest)).HTML()
			}
			for _, layer := range layers {
				w.get(blobPath(layer.Digest)).is(t, http.StatusBadGateway)
				w.settled()
			}
			if isDown := w.registries().Stats()[0].Endpoints[0].Circuit != "closed"; isDown != isPortal {
				t.Errorf("the circuit is open: %t, want %t: %s", isDown, isPortal, w.health())
			}
			if !isPortal {
				w.pulls("2", o.PutImage(repo, "2", origintest.Spec{Seed: 2}))
			}
		})
	}
}
