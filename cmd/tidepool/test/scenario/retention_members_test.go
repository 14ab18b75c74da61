package scenario

import (
	"bytes"
	"net/http"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// A pull protects a tag for this long in these tests.
const retainedFor = 6 * time.Minute

// packagedDirectory returns the data directory of the server that the package starts on installation, before it is given a cluster.
func packagedDirectory(t *testing.T) string {
	w := inBubble(t, origintest.New())
	w.close()
	return w.plan.dir
}

func TestMemberThatThePackageHasStartedDoesNotPauseRetention(t *testing.T) {
	testenv.Slow(t)
	bubble(t, "", func(t *testing.T) {
		f := startFleet(t, origintest.New(), 2, fleetSetup{keep: retainedFor})
		f.members[0].pushImage(apps+"/app", "old", smallImage(1))
		time.Sleep(retainedFor - 2*time.Minute)
		f.awaitReady(f.addOn(packagedDirectory(t)))
		time.Sleep(4 * time.Minute)
		for _, m := range f.members {
			m.get("/v2/"+apps+"/app/manifests/old").is(t, http.StatusNotFound)
		}
	})
}

func TestSnapshotWithoutPullRecordsPausesRetention(t *testing.T) {
	testenv.Slow(t)
	bubble(t, "", func(t *testing.T) {
		f := startFleet(t, origintest.New(), 2, fleetSetup{keep: retainedFor})
		w := f.members[0]
		w.pushImage(apps+"/app", "old", smallImage(1))
		time.Sleep(retainedFor - 2*time.Minute)
		w.close()
		fresh := inBubble(t, origintest.New())
		fresh.close()
		orFatal(t, os.Rename(fresh.metadataFile(), w.metadataFile())) // as if the rest had been copied into the package's directory
		f.connect(&w.plan)
		w.open()
		f.awaitReady(w)

		time.Sleep(4 * time.Minute)
		if tags := w.get("/v2/" + apps + "/app/tags/list").body; !bytes.Contains(tags, []byte(`"old"`)) {
			t.Errorf("got the tags %s, want the old one during the pause", tags)
		}
		time.Sleep(retainedFor)
		w.get("/v2/"+apps+"/app/manifests/old").is(t, http.StatusNotFound)
	})
}

func TestRetentionWaitsForTheMemberThatServedAPull(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		const repo = offlineRegistry + "/team/app" // under an upstream's name, a member serves its own copy and tells nobody
		s := startHostingSite(t, inCluster, fleetSetup{push: briefGrace + ", rules: [{on: '**', keep: 8m}]"})
		image := s.next().image(repo, "deployed", "deployed")
		tag := cache.Ref{Registry: offlineRegistry, Repo: "team/app"}.Tagged("deployed")
		isKept := func() bool {
			return slices.ContainsFunc(s.members, func(w *pool) bool { return !w.down && len(w.store.PushedAs(tag)) > 0 })
		}
		w := s.withoutPin(tag)
		w.has(repo+"/manifests/"+digestOfManifest(image), image)
		time.Sleep(7 * time.Minute)
		w.has(repo+"/manifests/"+digestOfManifest(image), image)
		s.kill(w)
		if time.Sleep(5 * time.Minute); !isKept() {
			t.Error("the tag was deleted while the only member that knows of its pull was missing")
		}
		if time.Sleep(afterPatience); isKept() {
			t.Error("the tag is still kept after that member was lost")
		}
	})
}
