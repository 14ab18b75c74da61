package scenario

import (
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cluster"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/reports"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestCopiesInCluster checks with real members that copies are made and reported, and that decisions reach them.
func TestCopiesInCluster(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	o := origintest.New()
	layers := slices.Repeat([]origintest.Layer{{Size: 70 << 10, Form: origintest.Raw}}, 6)
	purged := o.PutImage(repo, "purged", origintest.Spec{Layers: layers})
	recalled := o.PutImage(repo, "recalled", origintest.Spec{Seed: 1, Layers: layers})
	all := membersOf(t, o, 3, "")
	all[0].runs("purged", purged)
	awaitCopies(t, "a second copy", func() bool {
		outage := docOf[health.Status](t, all[1], "/api/v1/status").Outage
		return outage != nil && outage.Redundant == 1
	})
	for _, w := range slices.Repeat(all, 3) {
		w.runs("purged", purged)
		w.runs("recalled", recalled)
	}
	moved := float64(docOf[reports.Report](t, all[0], "/api/v1/report").BetweenMembers) / float64(purged.Size()+recalled.Size())
	if moved < 1.9 || moved > 2.1 {
		t.Errorf("the images were sent between members %.2f times, want once to each of the two that do not own a layer", moved)
	}

	all[1].recall("docker.io/"+repo, recalled.Top.Digest.String(), "")
	all[1].order(http.MethodPost, "/api/v1/purge", `{"images":["app:purged"]}`).is(t, http.StatusOK)
	for _, w := range all {
		w.isRecalled(t, digestPath(recalled.Top.Digest), blobPath(recalled.Variants[0].Layers[0].Digest))
		awaitCopies(t, "all copies purged", func() bool {
			return !slices.ContainsFunc(append(purged.Blobs, purged.Top), func(x origintest.Item) bool { return w.store.Holds(x.Digest) })
		})
	}
}

func awaitCopies(t *testing.T, what string, isSo func() bool) {
	t.Helper()
	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(3 * time.Minute); !isSo(); <-tick.C {
		if time.Now().After(end) {
			t.Fatalf("want %s", what)
		}
	}
}

// TestZoneKeeperInCluster pulls blobs that belong to no image, so that only the zones' keepers copy them.
func TestZoneKeeperInCluster(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	t.Parallel()
	o := origintest.New()
	all := membersWith(t, o, 6, map[string][]string{"cluster-zone": {"east", "west"}}, "")
	const blobs = 6
	const size = 1 << 20
	for seed := range uint64(blobs) {
		blob := o.PutBlob(repo, origintest.Synthetic(seed, size))
		order := all[0].cluster.Gossip.View().Ring.Owners(cluster.KeyOf(content.Ref{Digest: blob.Digest(), Kind: content.KindBlob}), len(all))
		var far []*pool // in the zone without the owner, its keeper first
		for _, m := range order {
			if m.Zone != order[0].Zone {
				far = append(far, all[slices.IndexFunc(all, func(w *pool) bool { return w.cluster.Name == m.Name })])
			}
		}
		far[1].get(blobPath(blob.Digest())).brings(t, blob)
		awaitCopies(t, "a copy at the keeper", func() bool { return far[0].store.Holds(blob.Digest()) })
		far[2].get(blobPath(blob.Digest())).brings(t, blob)
	}
	if got := docOf[reports.Report](t, all[0], "/api/v1/report").BetweenZones / size; got != blobs {
		t.Errorf("%d MiB crossed zones, want %d: each blob once", got, blobs)
	}
}
