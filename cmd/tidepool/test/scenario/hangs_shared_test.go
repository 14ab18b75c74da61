package scenario

import (
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/admin"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// In these tests, public content is stored from one repository, and another one hangs when it is asked to confirm that content.
// Neither a mount nor a revalidation has a pull's time limit.

const mountFromHubApp = "/v2/apps.test/a/blobs/uploads/?from=docker.io/team/app&mount="

// promote has team/base:1 pulled, and publishes the same image as team/app:1.
func (s *wholeSite) promote() *origintest.Image {
	image := s.hub.PutImage("team/base", "1", origintest.Spec{Seed: 1})
	for _, w := range s.members {
		w.pullsFrom("/v2/docker.io/team/base", image)
	}
	s.settle()
	s.hub.Put("team/app", "1", image)
	return image
}

func TestStoredLayerIsMountedFromHangingRepository(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		s := startSite(t, siteSetup{members: 1, access: "shared", bucket: "none", pushes: true})
		layer := s.promote().Blobs[0]
		s.hub.When(origintest.Repo("team/app")).Hang()
		w := s.members[0]
		within(t, outageAnswerTime, "the mount", func() {
			w.send(http.MethodPost, mountFromHubApp+layer.Digest.String(), nil).is(t, http.StatusCreated)
		})
		w.get("/v2/apps.test/a/blobs/"+layer.Digest.String()).brings(t, layer.Content)
	})
}

func TestOverdueConfirmationIsNotWaitedForAgain(t *testing.T) {
	inTopologies(t, directSite, func(t *testing.T, s *wholeSite) {
		w := s.members[0]
		w.pullsFrom(hubApp, s.hub.PutImage("team/app", "1", origintest.Spec{}))
		manifest := s.promote().Top
		s.hub.When(origintest.Repo("team/app"), origintest.Ref(manifest.Digest.String())).Hang()
		for _, w := range s.members {
			w.get(hubApp+"/manifests/"+manifest.Digest.String(), asRuntime...).brings(t, manifest.Content)
		}
		time.Sleep(5 * time.Second)
		w.get(hubApp+"/manifests/1", asRuntime...).brings(t, manifest.Content)
	})
}

func TestTagMovesToStoredManifestWhoseConfirmationHangs(t *testing.T) {
	testenv.Extended(t)
	inTopologies(t, directSite, func(t *testing.T, s *wholeSite) {
		w := s.members[0]
		w.pullsFrom(hubApp, s.hub.PutImage("team/app", "1", origintest.Spec{}))
		image := s.promote()
		s.hub.When(origintest.Repo("team/app"), origintest.Ref(image.Top.Digest.String())).Hang()
		within(t, outageAnswerTime, "serving the new image", func() {
			for range 300 {
				if string(w.get(hubApp+"/manifests/1", asRuntime...).body) == string(image.Top.Content.Bytes()) {
					return
				}
				time.Sleep(time.Second)
			}
		})
	})
}

func TestLateConfirmationDoesNotOutlastDenialOrPurge(t *testing.T) {
	const refused = http.StatusNotFound // how an upstream that accepts pushes reports a denial
	for name, endPermissions := range map[string]func(*pool){
		"denial": func(w *pool) { w.get(hubApp+"/manifests/1").is(w.t, refused) },
		"purge":  func(w *pool) { w.purged(admin.PurgeOrder{Images: []string{"docker.io/team/app:*"}}) },
	} {
		for _, delay := range []time.Duration{5 * time.Second, 20 * time.Second} { // before and after the mount stops waiting
			bubble(t, fmt.Sprintf("%s/%v", name, delay), func(t *testing.T) {
				s := startSite(t, siteSetup{members: 1, access: "shared", bucket: "none", pushes: true})
				w := s.members[0]
				layer := s.promote().Blobs[1].Digest.String()
				slow := s.hub.When(origintest.Repo("team/app"), origintest.Blob).Hang()
				var mount sync.WaitGroup
				mount.Go(func() { w.send(http.MethodPost, mountFromHubApp+layer, nil) })
				time.Sleep(delay)
				if slow.Seen() == 0 {
					t.Error("the registry has seen no request, want one for the layer's permission")
				}
				s.hub.When(origintest.Repo("team/app")).Status(http.StatusForbidden)
				endPermissions(w)
				slow.Release()
				mount.Wait()
				w.settled()
				w.get(hubApp+"/blobs/"+layer).is(t, refused)
			})
		}
	}
}
