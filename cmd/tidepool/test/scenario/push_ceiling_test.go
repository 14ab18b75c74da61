package scenario

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/images"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func (w *pool) upload(repo, layer string) answered {
	w.t.Helper()
	return w.send(http.MethodPut, w.begin(repo)+"?digest="+content.Sum([]byte(layer)).String(), []byte(layer))
}

// wantProblem checks that a server has exactly one problem, or none, and what its remedy has and lacks. A word with "!" must be absent.
func (w *pool) wantProblem(kind health.Kind, inRemedy ...string) {
	w.t.Helper()
	problems := docOf[health.Status](w.t, w, "/api/v1/status").Problems
	problems = slices.DeleteFunc(problems, func(p health.Problem) bool { return p.Level == health.Info || p.Kind == string(health.RequestsFailed) })
	if kind == "" && len(problems) == 0 {
		return
	}
	if len(problems) != 1 || problems[0].Kind != string(kind) {
		w.t.Fatalf("got the problems %+v, want only %q", problems, kind)
	}
	if details := strings.Join(problems[0].Details, " "); strings.Contains(details, "raise") || strings.Contains(details, "pinned") {
		w.t.Errorf("the details are %q, want no remedies there, and no pushed image called pinned", details)
	}
	for _, word := range inRemedy {
		word, isUnwanted := strings.CutPrefix(word, "!")
		if strings.Contains(problems[0].Remedy, word) == isUnwanted {
			w.t.Errorf("the remedy is %q; want %q in it: %t", problems[0].Remedy, word, !isUnwanted)
		}
	}
}

func TestCeilingRejectsOnlyNewImages(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, ceiling := range []string{"4MiB", "25%"} {
		bubble(t, ceiling, func(t *testing.T) {
			s := startHostingSite(t, onDisk, fleetSetup{push: "disk: " + ceiling, disk: "16MiB"})
			w := s.members[0]
			cached := s.hub.PutImage(repo, "1", origintest.Spec{})
			w.pulls("1", cached)
			first := w.image(ciRepo, "prod", mebibytes(2, "first"))
			w.wantProblem("")
			w.image(ciRepo, "prod", mebibytes(1.9, "second"))
			w.wantProblem(health.DiskWarning, "raise push.disk", "push.replaced", "!raise disk", "!unpin")
			if room := docOf[images.Replaced](t, w, images.ReplacedPath).Disks[0]; room.Free > 1<<20 {
				t.Errorf("an import is told of %d free bytes, want only those under the ceiling", room.Free)
			}
			s.restart(false, w)
			time.Sleep(time.Second) // for the scan of the disk

			rejected := w.upload(ciRepo, mebibytes(1, "third"))
			rejected.refuses(t, http.StatusForbidden, "DENIED")
			if text := string(rejected.body); !strings.Contains(text, "push.disk") || !strings.Contains(text, "tidepool delete") {
				t.Errorf("the client gets %s, want the limit and the remedies", text)
			}
			s.reconfigure("disk: "+ceiling, "disk: 3MiB") // so that not even a manifest fits
			w.blob(ciRepo, []byte("tiny"))
			w.manifest(ciRepo, "tiny", manifestOf(nil, []byte("tiny"))).refuses(t, http.StatusForbidden, "DENIED")

			w.manifest(ciRepo, "retagged", first).is(t, http.StatusCreated)
			w.manifest(ciRepo, "prod", first).is(t, http.StatusCreated)
			w.sign(ciRepo, first, ".sig", "signature")
			w.attach(ciRepo, first, "bundle")
			w.wantProblem(health.PushesRejected, "raise push.disk")
			if disk := w.status(t).Disk; disk.PushLimit != 3<<20 || !isAbout(disk.Pushed, int64(len(mebibytes(3.9, "")))) {
				t.Errorf("the status has %d of %d bytes pushed, want 3.9 of 3 MiB", disk.Pushed, disk.PushLimit)
			}

			s.reconfigure("disk: 3MiB", "disk: 8MiB")
			w.wantProblem("")
			w.image(ciRepo, "third", mebibytes(1, "third"))
		})
	}
}

func TestPushReclaimsSpaceBeforeItIsRejected(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const rule = "rules: [{on: '**', newest: 1, keep: 2m}]"
	for name, setup := range map[string]fleetSetup{"ceiling": {push: "disk: 8MiB, " + rule}, "full disk": {push: rule, disk: "8MiB"}} {
		for _, kind := range []string{onDisk, inCluster} {
			bubble(t, name+"/"+kind, func(t *testing.T) {
				s := startHostingSite(t, kind, setup)
				time.Sleep(2 * time.Minute) // now the next regular pass is an hour away
				replaced := s.overwrite("latest", mebibytes(1, "replaced"))
				for i := range 8 {
					s.next().image(ciRepo, fmt.Sprint(i), mebibytes(2, fmt.Sprint(i)))
					time.Sleep(3 * time.Minute)
				}
				s.wantExisting(true, "7", replaced) // expired tags go first
				s.wantExisting(false, "0")
			})
		}
	}
}

func TestCeilingAppliesToEachMemberButNotToABucket(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	bubble(t, inCluster, func(t *testing.T) {
		s := startHostingSite(t, inCluster, fleetSetup{push: "disk: 3MiB"})
		accepted := 0
		for i := range 12 {
			w, repo, layer := s.next(), fmt.Sprint(ciRepo, i), mebibytes(0.9, fmt.Sprint(i))
			w.blob(repo, []byte("{}"))
			a := w.upload(repo, layer)
			if a.status == http.StatusCreated {
				a = w.manifest(repo, "1", manifestOf(nil, []byte(layer)))
			}
			if a.status == http.StatusCreated {
				accepted++
			} else if a.status != http.StatusForbidden || !strings.Contains(string(a.body), "push.disk") {
				t.Errorf("push %d gets %v: %s; want a denial that names push.disk", i, a, a.body)
			}
		}
		for _, w := range s.members {
			if pushed := w.store.Space().Pushed; pushed > 3<<20 || accepted < 3 {
				t.Errorf("%s has %d pushed bytes after %d images, want at most 3 MiB, and at least 3 images", w.cluster.Self(), pushed, accepted)
			}
		}
	})
	bubble(t, "repairs", func(t *testing.T) {
		s := startHostingSite(t, inCluster, fleetSetup{push: "disk: 8MiB"})
		s.next().image(ciRepo, "1", mebibytes(2, "layer"))
		s.reconfigure("disk: 8MiB", "disk: 1MiB")
		layer := content.Sum([]byte(mebibytes(2, "layer")))
		hasLayer := func(w *pool) bool { return w.store.Holds(layer) }
		lost := s.members[slices.IndexFunc(s.members, hasLayer)]
		s.stopWithoutHandover(lost)
		s.restart(true, lost)
		time.Sleep(12 * time.Minute) // until its old disk counts as lost
		if copies := len(slices.DeleteFunc(slices.Clone(s.members), func(w *pool) bool { return !hasLayer(w) })); copies < 2 {
			t.Errorf("the layer has %d copies, want 2", copies)
		}
	})
	bubble(t, inBucket, func(t *testing.T) {
		s := startHostingSite(t, inBucket, fleetSetup{push: "disk: 1MiB"})
		s.next().image(ciRepo, "1", mebibytes(2, "layer"))
	})
}

func TestStatusWarnsBeforePushesDisplaceImagesInUse(t *testing.T) {
	testenv.Slow(t)
	bubble(t, "", func(t *testing.T) {
		s := startHostingSite(t, onDisk, fleetSetup{push: "gaps: false", disk: "16MiB"})
		w := s.members[0]
		s.hub.PutImage(repo, "1", origintest.Spec{Layers: []origintest.Layer{{Size: 3 << 20}, {Size: 3<<20 + 1}}})
		w.nodeGets(repo, "1")
		w.replacesList(listOf("docker.io/" + repo + ":1"))
		time.Sleep(5 * time.Minute)
		w.image(ciRepo, "1", mebibytes(5, "first"))
		w.wantProblem("")
		w.image(ciRepo, "2", mebibytes(3, "second"))
		w.wantProblem(health.DiskWarning, "dry_run", "tidepool delete", "raise disk", "!push.replaced", "!unpin", "!--deleted")
		if evicted := w.store.Stats().Evicted; evicted > 0 {
			t.Errorf("%d objects were evicted before the warning", evicted)
		}
		s.reconfigure("gaps: false", "disk: 8.1MiB, rules: [{on: '**', immutable: true}]")
		w.wantProblem(health.DiskWarning, "raise push.disk", "!retention", "!tidepool delete")
	})
}

func TestLayersThatAnotherRepositoryHasCountAsNoRoom(t *testing.T) {
	testenv.Slow(t)
	bubble(t, "", func(t *testing.T) {
		s := startHostingSite(t, onDisk, fleetSetup{push: "gaps: false", disk: "8MiB"})
		w := s.members[0]
		for i := range 3 {
			w.image(ciRepo, fmt.Sprint(i), mebibytes(2, fmt.Sprint(i)))
			layer := []byte(mebibytes(2, fmt.Sprint(i)))
			w.send(http.MethodPost, "/v2/"+apps+"/cache/blobs/uploads/?from="+ciRepo+"&mount="+content.Sum(layer).String(), nil).is(t, http.StatusCreated)
			w.blob(apps+"/cache", []byte("{}"))
			w.manifest(apps+"/cache", fmt.Sprint(i), manifestOf(nil, layer)).is(t, http.StatusCreated)
		}
		w.image(ciRepo, "own", mebibytes(1.5, "own"))
		w.upload(ciRepo, mebibytes(2, "rejected")).refuses(t, http.StatusForbidden, "DENIED")
		for i := range 3 {
			w.send(http.MethodDelete, fmt.Sprint("/v2/"+ciRepo+"/manifests/", i), nil).is(t, http.StatusAccepted)
		}
		if deleted := w.status(t).Disk.Deleted; deleted != 0 {
			t.Errorf("the status promises %d bytes of deleted images, want 0", deleted)
		}
		w.wantProblem(health.PushesRejected, "retention", "!--deleted", "!push.replaced", "!push.disk")

		w.send(http.MethodDelete, "/v2/"+apps+"/cache/manifests/0", nil).is(t, http.StatusAccepted)
		w.wantProblem(health.DiskWarning, "purge --deleted, which frees 2.0 MiB")
		w.image(ciRepo, "accepted", mebibytes(2, "rejected"))
	})
}

func TestOnlyReplicasStorePushedLayers(t *testing.T) {
	testenv.Slow(t)
	bubble(t, "", func(t *testing.T) {
		s := startHostingSite(t, inCluster, fleetSetup{})
		for i := range 10 {
			s.next().image(ciRepo, fmt.Sprint(i), mebibytes(0.1, fmt.Sprint(i)))
		}
		s.settle()
		for _, w := range s.members {
			if stats := w.store.Stats(); stats.DiskBytes != stats.PinnedBytes {
				t.Errorf("%s stores %d bytes, want only the %d of its replicas", w.cluster.Self(), stats.DiskBytes, stats.PinnedBytes)
			}
		}
	})
}
