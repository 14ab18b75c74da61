package scenario

import (
	"encoding/json"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// afterPause is longer than a running push may pause.
const afterPause = 11 * time.Minute

// onSmallSites runs a test wherever 8 MiB limit what is pushed. A bucket has no ceiling, but layers wait for their manifest on its server's
// disk. A cluster has two members, so that both have every repository.
func onSmallSites(t *testing.T, kinds []string, test func(*testing.T, *hostingSite)) {
	t.Helper()
	testenv.Slow(t)
	t.Parallel()
	for limit, setup := range map[string]fleetSetup{"ceiling": {push: "disk: 8MiB"}, "full disk": {push: "gaps: false", disk: "8MiB"}} {
		for _, kind := range kinds {
			if kind == inBucket && limit == "ceiling" {
				continue
			}
			bubble(t, limit+"/"+kind, func(t *testing.T) {
				testenv.ExtendedUnless(t, kind != inCluster)
				if kind == inCluster {
					setup.replicas = 2
					test(t, &hostingSite{fleet: startFleet(t, origintest.New(), 2, setup)})
				} else {
					test(t, startHostingSite(t, kind, setup))
				}
			})
		}
	}
}

// onDisks are the sites whose images take the space of a disk.
var onDisks = []string{onDisk, inCluster}

func layerPath(repo, layer string) string {
	return "/v2/" + repo + "/blobs/" + content.Sum([]byte(layer)).String()
}

// purgeDeleted returns the bytes that tidepool purge --deleted frees, and checks them against its dry run.
func (s *hostingSite) purgeDeleted() int64 {
	s.t.Helper()
	var freed [2]struct{ Images []purgeOutcome }
	for i, isDryRun := range []bool{true, false} {
		a := s.members[0].order(http.MethodPost, "/api/v1/purge", fmt.Sprintf(`{"deleted":true,"dry_run":%t}`, isDryRun))
		a.is(s.t, http.StatusOK)
		orFatal(s.t, json.Unmarshal(a.body, &freed[i]))
	}
	if dry, done := freed[0].Images[0].Bytes, freed[1].Images[0].Bytes; dry != done {
		s.t.Errorf("purge --deleted frees %d bytes, and its dry run said %d", done, dry)
	}
	return freed[1].Images[0].Bytes
}

func TestOversizedPushBlocksNoOther(t *testing.T) {
	onSmallSites(t, hostingSites, func(t *testing.T, s *hostingSite) {
		for i := range 3 {
			s.next().upload(ciRepo, mebibytes(2.5, fmt.Sprint(i))).is(t, http.StatusCreated)
		}
		s.next().upload(ciRepo, mebibytes(2.5, "too much")).refuses(t, http.StatusForbidden, "DENIED")
		time.Sleep(time.Second)
		if len(s.members) > 1 { // the replica has seen no rejection
			time.Sleep(afterPause)
		}
		s.next().image(apps+"/other", "1", mebibytes(2, "small"))
	})
}

func TestCanceledPushesMakeRoomButRunningOnesDoNot(t *testing.T) {
	onSmallSites(t, hostingSites, func(t *testing.T, s *hostingSite) {
		const canceled, waiting = apps + "/canceled", apps + "/waiting"
		s.next().upload(canceled, mebibytes(2, "finished")).is(t, http.StatusCreated)
		w := s.next()
		w.send(http.MethodPatch, w.begin(canceled), []byte(mebibytes(2, "unfinished"))).is(t, http.StatusAccepted)
		slow := mebibytes(3, "slow")
		s.next().upload(ciRepo, slow).is(t, http.StatusCreated)
		for i := range 4 {
			time.Sleep(afterPause / 2)
			s.next().upload(ciRepo, fmt.Sprint("small layer ", i)).is(t, http.StatusCreated)
		}
		s.next().image(waiting, "1", mebibytes(4, "fits"))
		if !s.hasBucket { // otherwise that image has left the disk
			s.next().upload(waiting, mebibytes(2, "does not fit")).refuses(t, http.StatusForbidden, "DENIED")
		}
		s.next().blob(ciRepo, []byte("{}"))
		s.next().manifest(ciRepo, "slow", manifestOf(nil, []byte(slow))).is(t, http.StatusCreated)
	})
}

func TestAbandonedPushGoesBeforeADeletedImage(t *testing.T) {
	onSmallSites(t, onDisks, func(t *testing.T, s *hostingSite) {
		deleted := s.next().image(ciRepo, "deleted", mebibytes(3, "deleted"))
		s.next().send(http.MethodDelete, at(ciRepo, "deleted"), nil).is(t, http.StatusAccepted)
		time.Sleep(time.Minute)
		s.next().upload(ciRepo, mebibytes(3, "abandoned")).is(t, http.StatusCreated)
		time.Sleep(afterPause)
		s.next().image(ciRepo, "new", mebibytes(3, "new"))
		s.next().manifest(ciRepo, "restored", deleted).is(t, http.StatusCreated)
	})
}

// An import applies the deltas of all its repositories before it pushes the first manifest.
func TestImportKeepsItsLayersThroughAPause(t *testing.T) {
	onSmallSites(t, onDisks, func(t *testing.T, s *hostingSite) {
		deleted := s.next().image(ciRepo, "deleted", mebibytes(3, "deleted"))
		s.next().send(http.MethodDelete, at(ciRepo, digestOfManifest(deleted)), nil).is(t, http.StatusAccepted)
		const early = apps + "/early"
		layer := []byte(mebibytes(3, "early"))
		path := "/v2/" + early + "/blobs/uploads/?digest=" + content.Sum(layer).String()
		s.next().send(http.MethodPost, path, layer, content.ImportHeader, "1").is(t, http.StatusCreated)
		time.Sleep(afterPause)
		s.next().image(ciRepo, "late", mebibytes(3, "late"))
		s.next().blob(early, []byte("{}"))
		s.next().manifest(early, "1", manifestOf(nil, layer)).is(t, http.StatusCreated)
	})
}

func TestPushKeepsTheLayersThatItHasFound(t *testing.T) {
	found := mebibytes(2, "found")
	for name, removal := range map[string]func(*hostingSite){
		"shortage":        func(s *hostingSite) { s.next().blob(ciRepo, []byte(mebibytes(3, "new"))) },
		"purge --deleted": func(s *hostingSite) { s.purgeDeleted() },
	} {
		t.Run(name, func(t *testing.T) {
			onSmallSites(t, onDisks, func(t *testing.T, s *hostingSite) {
				old := mebibytes(4, "old")
				for _, blob := range []string{"{}", found, old} {
					s.next().blob(ciRepo, []byte(blob))
				}
				image := manifestOf(nil, []byte(found), []byte(old))
				s.next().manifest(ciRepo, "1", image).is(t, http.StatusCreated)
				time.Sleep(time.Minute)
				for _, blob := range []string{"{}", found} {
					s.next().head(layerPath(ciRepo, blob)).is(t, http.StatusOK)
				}
				s.next().send(http.MethodDelete, at(ciRepo, digestOfManifest(image)), nil).is(t, http.StatusAccepted)
				removal(s)
				s.next().head(layerPath(ciRepo, old)).is(t, http.StatusNotFound)
				s.next().manifest(ciRepo, "2", manifestOf(nil, []byte(found))).is(t, http.StatusCreated)
				s.next().has(layerPath(ciRepo, found)[len("/v2/"):], []byte(found))
			})
		})
	}
}

func TestStatusAndPurgeKnowAbandonedPushes(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		s := startHostingSite(t, onDisk, fleetSetup{})
		w := s.members[0]
		byDigest := w.image(apps+"/other", "", mebibytes(1, "by digest"))
		w.upload(ciRepo, mebibytes(1, "finished")).is(t, http.StatusCreated)
		upload := w.begin(ciRepo)
		w.send(http.MethodPatch, upload, []byte(mebibytes(1, "unfinished"))).is(t, http.StatusAccepted)
		disk := func() health.TierStatus { return docOf[health.Status](t, w, "/api/v1/status").Disk }
		untagged := int64(1<<20 + len(byDigest) + len("{}"))
		if got, freed := disk(), s.purgeDeleted(); got.Abandoned+freed != 0 || got.Pushed != untagged+2<<20 || got.ByDigest != untagged {
			t.Errorf("during the push, the status has %+v and a purge frees %d bytes; want 3 MiB pushed, 1 by digest, none abandoned", got, freed)
		}
		time.Sleep(afterPause)
		if got, reclaimable := disk().Abandoned, w.store.Reclaimable(); got != 2<<20 || reclaimable != got {
			t.Errorf("afterwards %d bytes are abandoned and %d reclaimable, want 2 MiB", got, reclaimable)
		}
		w.get(upload).is(t, http.StatusNoContent)
		if freed := s.purgeDeleted(); freed != 2<<20 || disk().Pushed != untagged || w.store.UnusedBytes()[cache.Abandoned] != 0 {
			t.Errorf("purge --deleted frees %d bytes and leaves %+v, want all of the abandoned push gone", freed, disk())
		}
	})
}

func TestOverwrittenBuildCachesExpireWithinHours(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	onHostingSites(t, "gaps: false", func(t *testing.T, s *hostingSite) {
		if len(s.members) > 1 { // hours of gossip
			testenv.NeedsLong(t)
		}
		var caches []string
		for i := range 2 {
			config := fmt.Appendf(nil, "cache %d", i)
			s.next().blob(ciRepo, config)
			cache := manifestOf(desc{"config": descOf("application/vnd.buildkit.cacheconfig.v0", config)})
			s.next().manifest(ciRepo, "cache", cache).is(t, http.StatusCreated)
			caches = append(caches, digestOfManifest(cache))
		}
		image := s.overwrite("latest", "image")
		time.Sleep(170 * time.Minute)
		s.wantExisting(true, caches[0])
		time.Sleep(80 * time.Minute)
		if s.hasBucket { // one run finds that it is unused, and a later one deletes it
			time.Sleep(9 * time.Hour)
		}
		s.wantExisting(false, caches[0])
		s.wantExisting(true, caches[1], image)
	})
}
