package scenario

import (
	"fmt"
	"net/http"
	"runtime"
	"runtime/metrics"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestMissesStayWithinTheirBudget pulls new small images as containerd does. Like hits, first pulls get dearer in steps that no benchmark
// shows. The counts include the background work that a pull causes, and the mock registry. The first two limits have a margin of 10 %.
func TestMissesStayWithinTheirBudget(t *testing.T) {
	skipUnderRaceDetector(t)
	testenv.Slow(t)
	const pulls = 100
	bubble(t, "", func(t *testing.T) {
		s := startSite(t, siteSetup{members: 1, access: "anonymous", bucket: "none"})
		var images []*origintest.Image
		for i := range 1 + pulls {
			images = append(images, s.hub.PutImage("team/app", fmt.Sprint(i), origintest.Spec{Seed: uint64(i), Platforms: []string{"linux/amd64"},
				Layers: []origintest.Layer{{Size: 70 << 10, Form: origintest.Raw}, {Size: 2 << 10, Form: origintest.Raw}}}))
		}
		request := func(method, path string) {
			w := &discardedResponse{header: http.Header{}}
			s.members[0].hook.Clients.Handler.ServeHTTP(w, s.runtimeRequest(method, "/v2/team/app/"+path+"?ns=docker.io"))
			if w.status != http.StatusOK {
				t.Fatalf("%s %s: %d", method, path, w.status)
			}
		}
		pull := func(i int) {
			request(http.MethodHead, fmt.Sprint("manifests/", i))
			request(http.MethodGet, "manifests/"+images[i].Top.Digest.String())
			v := images[i].Variants[0]
			request(http.MethodGet, "manifests/"+v.Manifest.Digest.String())
			for _, blob := range append([]origintest.Item{v.Config}, v.Layers...) {
				request(http.MethodGet, "blobs/"+blob.Digest.String())
			}
			time.Sleep(10 * time.Millisecond)
		}
		count := func() [3]uint64 {
			s.settle()
			var memory runtime.MemStats
			runtime.ReadMemStats(&memory)
			goroutines := []metrics.Sample{{Name: "/sched/goroutines-created:goroutines"}}
			metrics.Read(goroutines)
			return [3]uint64{memory.Mallocs, goroutines[0].Value.Uint64(), uint64(s.hub.Count())}
		}
		pull(pulls) // opens the connections
		before := count()
		for i := range pulls {
			pull(i)
		}
		after := count()
		for i, budget := range []struct {
			what  string
			limit float64
		}{{"allocations", 4270}, {"goroutines", 62}, {"requests to the registry", 6}} {
			got := float64(after[i]-before[i]) / pulls
			t.Logf("%.2f %s", got, budget.what)
			if got > budget.limit {
				t.Errorf("a first pull costs %.2f %s, want at most %v", got, budget.what, budget.limit)
			}
		}
	})
}
