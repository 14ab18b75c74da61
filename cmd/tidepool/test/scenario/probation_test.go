package scenario

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// A bulk client's single read never outranks what runtimes have just used, however they used it and whatever the scanned images look like.
func TestRolloutSurvivesAScan(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	t.Parallel()
	for _, members := range []int{1, 3} {
		for name, use := range map[string][]imageClient{
			"pulled":                         {nodePulls},
			"scanned, then pulled":           {scannerReads, nodePulls},
			"scanned, then pulled by digest": {scannerReads, scanIsRecorded, nodePullsDigest},
			"scanned, then only resolved":    {scannerReads, scanIsRecorded, nodeResolves},
		} {
			bubble(t, fmt.Sprintf("%s, %d members", name, members), func(t *testing.T) {
				if members > 1 && name != "scanned, then pulled by digest" {
					testenv.NeedsLong(t)
				}
				s := scannedSite{fleet: startFleet(t, origintest.New(), members, fleetSetup{disk: "8MiB"})}
				s.read(s.publish(9*members, 8), nodePulls) // fills the disks
				time.Sleep(time.Minute)
				rollout := s.publish(4*members, 2)
				s.read(rollout, use...)
				time.Sleep(time.Minute)
				s.read(s.publish(12*members, 8), scannerReads) // 1.5 times the disks
				time.Sleep(2 * time.Minute)
				s.hub.When().Status(http.StatusServiceUnavailable)
				s.read(rollout, nodePulls)
			})
		}
	}
}

// scannedSite is a fleet whose images each have a repository of their own.
type scannedSite struct {
	*fleet
	published uint64
}

type scannedImage struct {
	*origintest.Image
	path string
}

func (s *scannedSite) publish(images, layers int) (all []scannedImage) {
	for range images {
		s.published++
		spec := origintest.Spec{Seed: s.published}
		for range layers {
			spec.Layers = append(spec.Layers, origintest.Layer{Size: 128 << 10, Form: origintest.Raw})
		}
		name := fmt.Sprint("team/app", s.published)
		all = append(all, scannedImage{s.hub.PutImage(name, "1", spec), "/v2/" + name})
	}
	return all
}

// read sends all clients of an image to the same member, whose local copies then hide the later ones from the layers' owners.
func (s *scannedSite) read(images []scannedImage, clients ...imageClient) {
	for i, image := range images {
		for _, client := range clients {
			client(s.members[i%len(s.members)], image)
		}
	}
}

type imageClient func(*pool, scannedImage)

func scanIsRecorded(*pool, scannedImage) { time.Sleep(10 * time.Second) }

func scannerReads(w *pool, x scannedImage) { x.download(w, "1", "User-Agent", "trivy/0.60") }

func nodePullsDigest(w *pool, x scannedImage) { x.download(w, x.Top.Digest.String(), asRuntime...) }

func nodeResolves(w *pool, x scannedImage) {
	w.do(http.MethodHead, x.path+"/manifests/1", asRuntime...).is(w.t, http.StatusOK)
}

func nodePulls(w *pool, x scannedImage) {
	nodeResolves(w, x)
	nodePullsDigest(w, x)
}

func (x scannedImage) download(w *pool, reference string, headers ...string) {
	w.get(x.path+"/manifests/"+reference, headers...).is(w.t, http.StatusOK)
	for _, blob := range x.Blobs {
		w.get(x.path+"/blobs/"+blob.Digest.String(), headers...).is(w.t, http.StatusOK)
		time.Sleep(50 * time.Millisecond) // lets the cache fetch the next layers ahead of the client
	}
}
