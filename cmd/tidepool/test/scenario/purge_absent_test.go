package scenario

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const neverRevalidated = "fresh: forever"

// repositoryOwner returns the member that owns the tags of repo, and the others.
func (f *fleet) repositoryOwner() (owner *pool, others []*pool) {
	name := f.members[0].cluster.Owner(content.Ref{Registry: "docker.io", Repo: repo})
	isOwner := func(w *pool) bool { return w.cluster.Name == name }
	return f.members[slices.IndexFunc(f.members, isOwner)], slices.DeleteFunc(slices.Clone(f.members), isOwner)
}

// storedBlobs returns how many of an image's blobs are at any running member.
func storedBlobs(img *origintest.Image, members ...*pool) (n int) {
	for _, b := range img.Blobs {
		if slices.ContainsFunc(members, func(w *pool) bool { return w.store.Holds(b.Digest) }) {
			n++
		}
	}
	return n
}

// imageOfLayers returns an image with one layer for each seed, which other images may share.
func imageOfLayers(seeds ...uint64) *origintest.Image {
	item := func(mediaType string, c *origintest.Content) origintest.Item {
		return origintest.Item{MediaType: mediaType, Digest: c.Digest(), Size: c.Size(), Content: c}
	}
	config := item("application/vnd.oci.image.config.v1+json", origintest.Bytes(fmt.Appendf(nil, `{"author":"%d"}`, seeds)))
	img := &origintest.Image{Blobs: []origintest.Item{config}}
	var layers []origintest.Descriptor
	for _, seed := range seeds {
		layer := item("application/vnd.oci.image.layer.v1.tar", origintest.Synthetic(seed, 1000))
		img.Blobs, layers = append(img.Blobs, layer), append(layers, layer.Descriptor)
	}
	manifest, _ := json.Marshal(map[string]any{"schemaVersion": 2, "mediaType": origintest.OCIManifest, "config": config.Descriptor, "layers": layers})
	img.Top = item(origintest.OCIManifest, origintest.Bytes(manifest))
	img.Manifests = []origintest.Item{img.Top}
	return img
}

func TestPurgeReachesAnAbsentMemberAfterAllOthersHaveRestarted(t *testing.T) {
	fleetTest(t, 2, fleetSetup{tagRule: neverRevalidated}, func(t *testing.T, f *fleet) {
		old, fixed := imageOfLayers(1, 2, 3), imageOfLayers(4, 5, 6)
		f.hub.Put(repo, "1", old)
		for _, w := range f.members {
			w.pulls("1", old)
		}
		absent, others := f.repositoryOwner()
		absent.close()
		f.hub.Put(repo, "1", fixed)
		others[0].command("purge", `{"images":["app:1"]}`)
		time.Sleep(2 * day)
		f.restart(false, others[0])
		f.restart(false, absent)
		for _, w := range []*pool{absent, others[0]} {
			w.pulls("1", fixed)
		}
		f.settle()
		if n := storedBlobs(old, f.members...); n > 0 {
			t.Errorf("%d blobs of the purged image are still stored", n)
		}
	})
}

func TestReturningOwnerHasThePurgedLayersDroppedUnlessALaterImageNeedsThem(t *testing.T) {
	fleetTest(t, 3, fleetSetup{tagRule: neverRevalidated}, func(t *testing.T, f *fleet) {
		purged, later := imageOfLayers(1, 2, 3, 4, 5, 6, 7, 8), imageOfLayers(1, 2, 3, 4, 9)
		f.hub.Put(repo, "1", purged)
		f.hub.Put(repo, "2", later)
		owner, others := f.repositoryOwner()
		owner.pulls("1", purged)
		f.stopWithoutHandover(owner)
		owner.close()
		f.settle()
		others[0].command("purge", `{"images":["app:1"]}`)
		time.Sleep(time.Minute)
		others[0].pulls("2", later)
		f.restart(false, owner)
		f.settle()
		if n := storedBlobs(purged, f.members...); n != 4 {
			t.Errorf("%d blobs of the purged image are stored, want the 4 that the later one shares", n)
		}
		f.hub.When().Status(http.StatusServiceUnavailable)
		others[1].pulls("2", later)
	})
}

func TestPurgeByAMemberThatIsGoneAppliesAtItsRealTime(t *testing.T) {
	for _, offset := range []time.Duration{3 * day, -3 * day} {
		t.Run(fmt.Sprint(offset), func(t *testing.T) {
			setup := fleetSetup{tagRule: neverRevalidated, replicas: 3, clockOffsets: []time.Duration{offset}}
			fleetTest(t, 3, setup, func(t *testing.T, f *fleet) {
				sender, witness, absent := f.members[0], f.members[1], f.members[2]
				stale, again := imageOfLayers(1, 2), imageOfLayers(3, 4)
				f.hub.Put(repo, "stale", stale)
				f.hub.Put(repo, "again", again)
				absent.pulls("stale", stale)
				absent.close()
				time.Sleep(time.Minute)
				sender.command("purge", `{"images":["app:stale","app:again"]}`)
				time.Sleep(time.Minute)
				sender.close()
				witness.close()

				// The member pulls one image again before it can learn of the purge.
				f.restart(false, absent)
				absent.pulls("again", again)
				f.restart(false, witness)
				f.settle()
				if got := storedBlobs(stale, absent); got > 0 || absent.store.Holds(stale.Top.Digest) {
					t.Errorf("the member keeps an image that it pulled before the purge, with %d blobs", got)
				}
				f.hub.When().Status(http.StatusServiceUnavailable)
				absent.pulls("again", again)
			})
		})
	}
}

func TestNewAndRestoredMembersKeepWhatFollowedARemoval(t *testing.T) {
	setup := fleetSetup{tagRule: neverRevalidated, takesPushes: true, replicas: 2}
	fleetTest(t, 2, setup, func(t *testing.T, f *fleet) {
		cached, pinned, pushed := imageOfLayers(1, 2, 3), imageOfLayers(4, 5), imageOfLayers(6, 7)
		f.hub.Put(repo, "cached", cached)
		f.hub.Put(repo, "pinned", pinned)
		w, restored := f.members[0], f.members[1]
		fetchAll := func() {
			w.pulls("cached", cached)
			w.pin("app:pinned")
			w.pushImage("docker.io/"+repo, "pushed", pushed)
			f.settle()
		}
		fetchAll()
		restored.close()
		snapshot := t.TempDir()
		if err := os.CopyFS(snapshot, os.DirFS(restored.plan.dir)); err != nil {
			t.Fatal(err)
		}
		f.restart(false, restored)
		f.settle()
		w.command("unpin", `{"images":["app:pinned"]}`)
		w.send("DELETE", "/v2/docker.io/"+repo+"/manifests/pushed", nil).is(t, http.StatusAccepted)
		w.command("purge", `{"images":["app:cached","app:pinned"]}`)
		f.settle()
		fetchAll()

		f.hub.When().Status(http.StatusServiceUnavailable)
		f.awaitReady(f.add())
		f.settle()
		restored.close()
		restored.plan.dir = snapshot
		f.restart(false, restored)
		f.settle()
		w.close()
		if err := os.Remove(filepath.Join(w.plan.dir, "removals-handled.jsonl")); err != nil {
			t.Fatal(err)
		}
		f.restart(false, w)
		f.settle()
		for _, w := range f.members {
			w.pulls("cached", cached)
			w.pulls("pinned", pinned)
			w.pulls("pushed", pushed)
		}
		f.wantPins([]string{"docker.io/library/app:pinned@" + pinned.Top.Digest.String()})
	})
}

func TestReturningMemberSparesItsStandIn(t *testing.T) {
	fleetTest(t, 2, fleetSetup{tagRule: "fresh: 0s"}, func(t *testing.T, f *fleet) {
		good, bad := imageOfLayers(1, 2), imageOfLayers(3, 4)
		owner, others := f.repositoryOwner()
		for _, img := range []*origintest.Image{good, bad} {
			f.hub.Put(repo, "1", img)
			owner.pulls("1", img)
			time.Sleep(time.Minute)
		}
		owner.command("recall", `{"images":["app@%s"],"because":"GHSA-1"}`, bad.Top.Digest)
		f.stopWithoutHandover(owner)
		owner.close()
		f.settle()
		others[0].command("purge", `{"images":["app@%s"]}`, good.Top.Digest)
		f.restart(false, owner)
		f.settle()
		deleteUpstream(f.hub, repo, "none", good)
		owner.pulls("1", good)
	})
}
