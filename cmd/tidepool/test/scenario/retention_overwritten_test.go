package scenario

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/images"
)

// overwrite pushes two images to a tag of ciRepo, and returns the digest of the first.
func (s *hostingSite) overwrite(tag, layer string) string {
	s.t.Helper()
	first := s.next().image(ciRepo, tag, layer)
	s.next().image(ciRepo, tag, "after "+tag)
	return digestOfManifest(first)
}

const rulesByTag = "rules: [{on: '**:prod'}, {on: '**:trial', newest: 1, dry_run: true}, {on: '**:release', newest: 1, keep: 40d}, " +
	"{on: '**:{latest,main}', newest: 2}]"

// Weeks of gossip take too long, so TestReplicasKnowTheTagsOfOverwrittenImages stands in for a cluster.
func TestOverwrittenImagesFollowTheRulesOfTheirTags(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, kind := range []string{onDisk, inBucket} {
		bubble(t, kind, func(t *testing.T) {
			s := startHostingSite(t, kind, fleetSetup{push: rulesByTag})
			ofCI, ofRelease, pulled := s.overwrite("latest", "ci"), s.overwrite("release", "release"), s.overwrite("main", "pulled")
			staying := []string{s.overwrite("prod", "prod"), s.overwrite("trial", "trial"), s.overwrite("without-rule", "without a rule")}
			staying = append(staying, s.overwrite("prod", "promoted"))
			s.overwrite("latest", "promoted") // the strictest of its tags counts, in either order
			s.overwrite("latest", "promoted later")
			staying = append(staying, s.overwrite("prod", "promoted later"))
			s.restart(false, s.members...)

			time.Sleep(29 * day)
			s.wantExisting(true, ofCI)
			s.next().get("/v2/"+ciRepo+"/manifests/"+pulled).is(t, http.StatusOK)
			time.Sleep(2 * day)
			s.wantExisting(false, ofCI)
			s.wantExisting(true, ofRelease)
			preview := fmt.Sprint(s.expire(true).Expired)
			if want := staying[1] + " push.rules[1] without_dry_run"; !strings.Contains(preview, want) {
				t.Errorf("the preview is %s, want it to have %s", preview, want)
			}
			time.Sleep(10 * day)
			s.wantExisting(false, ofRelease)
			s.wantExisting(true, append(staying, pulled)...)
		})
	}
}

func TestReplicasKnowTheTagsOfOverwrittenImages(t *testing.T) {
	testenv.Slow(t)
	bubble(t, "", func(t *testing.T) {
		s := startHostingSite(t, inCluster, fleetSetup{push: rulesByTag})
		ofProd := s.overwrite("prod", "prod")
		s.overwrite("latest", "ci")
		replicas := 0
		for _, w := range s.members {
			for _, p := range w.store.PinsOf(cache.UnusedOwner) {
				if p.Unused != cache.Replaced {
					continue
				}
				replicas++
				if got, want := w.store.NeverExpires(p), p.Ref.Digest.String() == ofProd; got != want {
					t.Errorf("%s keeps the image of %q: %t, want %t", w.cluster.Self(), p.FormerTags, got, want)
				}
			}
		}
		if replicas != 4 {
			t.Errorf("found %d replicas of overwritten images, want 4", replicas)
		}
	})
}

// TestImagesFromBeforeTheUpgradeGetTheirWholePeriod has pins as 1.7.0 wrote them, without their tags. Its weeks take too long in a cluster.
func TestImagesFromBeforeTheUpgradeGetTheirWholePeriod(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		s := startHostingSite(t, onDisk, fleetSetup{push: "gaps: false", disk: "8MiB"})
		w := s.members[0]
		ofCI, ofProd, unknown := s.overwrite("latest", mebibytes(3, "ci")), s.overwrite("prod", "prod"), s.overwrite("main", "unknown")
		for i := range 20 { // its history forgets the first image
			w.image(ciRepo, "main", fmt.Sprint(i))
		}
		for _, p := range w.store.PinsOf(cache.UnusedOwner) {
			p.FormerTags, p.At = "", p.At.Add(1)
			orFatal(t, w.store.Pin(t.Context(), p))
		}
		time.Sleep(20 * day)
		s.reconfigure("gaps: false", rulesByTag)
		time.Sleep(time.Minute)
		s.restart(false, w)
		layer := []byte(mebibytes(6, "new"))
		w.send(http.MethodPut, w.begin(ciRepo)+"?digest="+content.Sum(layer).String(), layer).refuses(t, http.StatusForbidden, "DENIED")
		time.Sleep(29 * day)
		s.wantExisting(true, ofCI)
		time.Sleep(2 * day)
		s.wantExisting(false, ofCI)
		s.wantExisting(true, ofProd, unknown)
	})
	bubble(t, "in a bucket", func(t *testing.T) {
		s := startHostingSite(t, inBucket, fleetSetup{push: "gaps: false"})
		ofCI := s.overwrite("latest", "ci")
		time.Sleep(20 * day)
		s.reconfigure("gaps: false", rulesByTag)
		time.Sleep(29 * day)
		s.wantExisting(true, ofCI)
		time.Sleep(2 * day)
		s.wantExisting(false, ofCI)
	})
}

// TestFullDiskKeepsOverwrittenImagesForTheirRulesPeriod has images that a deployment may name by digest. Only push.replaced gives them up.
// A bucket is never full, and each member of a cluster decides as one server does.
func TestFullDiskKeepsOverwrittenImagesForTheirRulesPeriod(t *testing.T) {
	for name, setup := range map[string]fleetSetup{"full disk": {push: rulesByTag, disk: "8MiB"}, "ceiling": {push: "disk: 8MiB, " + rulesByTag}} {
		bubble(t, name, func(t *testing.T) {
			s := startHostingSite(t, onDisk, setup)
			w, ofCI := s.members[0], s.overwrite("latest", mebibytes(4, "ci"))
			layer := []byte(mebibytes(5, "new"))
			w.send(http.MethodPut, w.begin(ciRepo)+"?digest="+content.Sum(layer).String(), layer).refuses(t, http.StatusForbidden, "DENIED")
			s.wantExisting(true, ofCI)

			s.reconfigure(rulesByTag, "replaced: 30d, "+rulesByTag)
			w.image(ciRepo, "new", string(layer))
			s.wantExisting(false, ofCI)
		})
	}
}

// mebibytes returns a layer of a size that begins with a text.
func mebibytes(n float64, text string) string {
	return text + strings.Repeat(" ", int(n*(1<<20))-len(text))
}

func TestHistoryKnowsThatADeletedImageIsNotStored(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	onHostingSites(t, "gaps: false", func(t *testing.T, s *hostingSite) {
		kept := s.overwrite("latest", "kept")
		for _, layer := range []string{"after latest", "newest"} {
			image := s.next().image(ciRepo, "latest", layer)
			time.Sleep(time.Second)
			s.next().send(http.MethodDelete, at(ciRepo, digestOfManifest(image)), nil).is(t, http.StatusAccepted)
		}
		time.Sleep(3 * time.Second)
		versions := docOf[images.History](t, s.next(), "/api/v1/history?here=false&image="+ciRepo+":latest").Places[0].Was
		for _, was := range versions {
			if was.Held != (was.Digest == kept) {
				t.Errorf("%s is stored: %t; want only the overwritten %s stored", was.Digest, was.Held, kept)
			}
		}
		if len(versions) == 0 {
			t.Error("the history is empty")
		}
	})
}
