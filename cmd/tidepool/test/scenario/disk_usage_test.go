package scenario

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/images"
)

func TestOwnAndSharedBytesAddUpToTheDisks(t *testing.T) {
	for name, x := range map[string]struct {
		members int
		setup   fleetSetup
	}{"one server": {1, fleetSetup{}}, "cluster": {3, fleetSetup{}}, "bucket": {1, fleetSetup{hasBucket: true}}} {
		t.Run(name, func(t *testing.T) {
			fleetTest(t, x.members, x.setup, func(t *testing.T, f *fleet) {
				const layer = 1000
				w := f.members[0]
				for name, seeds := range map[string][]uint64{"team/large": {1, 2, 3, 4, 5, 6}, "team/small": {1, 2, 7}, "team/same-base": {1, 2}} {
					f.hub.Put(name, "1", imageOfLayers(seeds...))
					w.nodeGets(name, "1")
				}
				w.pushImage(apps+"/app", "1", imageOfLayers(8, 9, 10, 11))
				w.nodeGets(apps+"/app", "1")
				f.settle()

				var used int64
				for _, m := range f.members {
					here := docOf[images.RepositoryList](t, m, "/api/v1/repositories?sort=size&here=true").Disk
					if want := m.store.Stats().DiskBytes; here.Used != want {
						t.Errorf("%s: the total is %+v, want %d", m.cluster.Self(), here, want)
					}
					used += here.Used
				}
				for _, m := range f.members {
					list := docOf[images.RepositoryList](t, m, fmt.Sprint("/api/v1/repositories?sort=size&limit=", images.MaxRepositories))
					var own int64
					byName := map[string]images.Sharing{}
					for i, r := range list.Repositories {
						own, byName[r.Name] = own+r.Own, *r.Sharing
						if r.Size != r.Own+r.Shared || i > 0 && r.Size > list.Repositories[i-1].Size {
							t.Errorf("row %d is %+v, want the sum of %+v, and the largest first", i, r, r.Sharing)
						}
					}
					d := list.Disk
					if d.Used != used || d.Own != own || d.Own+d.Shared != used || d.Other != 0 || d.HasBucket != f.hasBucket || len(byName) != 4 {
						t.Errorf("the total is %+v, want %d bytes, all of them in %+v", d, used, byName)
					}
					// A cluster has several copies of a layer, and at least its owner's is shared.
					if d.Shared < 2*layer || x.members == 1 && d.Shared != 2*layer || byName["docker.io/team/same-base"].Shared != d.Shared {
						t.Errorf("%d bytes are shared, want the two base layers: %+v", d.Shared, byName)
					}
					if pushed := byName[apps+"/app"]; pushed.Own < 4*layer || pushed.Shared != 0 {
						t.Errorf("the pushed repository has %+v, want four layers of its own", pushed)
					}
				}
				w.admin("/api/v1/repositories?limit=501").is(t, http.StatusBadRequest)
			})
		})
	}
}
