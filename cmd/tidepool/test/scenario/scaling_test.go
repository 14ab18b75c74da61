package scenario

import (
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
)

// scaleDown stops all pods but the first together, as a StatefulSet does.
func (w *workload) scaleDown() {
	removed := w.members[1:]
	var stopping sync.WaitGroup
	for _, m := range removed {
		stopping.Go(m.close)
	}
	stopping.Wait()
	w.deletePods(removed...)
}

func (w *workload) wantPushed(when string, at *pool) {
	w.t.Helper()
	for i, name := range w.pushed {
		if got, want := at.nodeGets(apps+"/"+name, "1"), smallImage(i).Top.Digest.String(); got != want {
			w.t.Errorf("%s, %s serves %s for %s, want %s", when, at.cluster.Name, got, name, want)
		}
	}
}

func TestScalingThroughOneReplicaLosesNothing(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		w := startWorkload(t, 1)
		first, bad := w.members[0], smallImage(100)
		w.push(first)
		first.pushImage(apps+"/bad", "1", bad)
		first.command("recall", `{"images":["%s/bad@%s"],"because":"a test"}`, apps, bad.Top.Digest)

		w.mu.Lock()
		w.pods[netip.MustParseAddr("127.0.1.200")] = true // DNS still has the pod's last address
		w.mu.Unlock()
		first.close()
		began := time.Now()
		w.restart(false, first)
		w.wantPushed("after a restart", first)
		if took := time.Since(began); took > 7*time.Second {
			t.Errorf("the restart of a single pod takes %v", took)
		}

		for range 2 {
			w.addNode()
			added := w.members[len(w.members)-1]
			w.wantPushed("once it is ready", added)
			added.get("/v2/"+apps+"/bad/manifests/"+bad.Top.Digest.String()).is(t, http.StatusForbidden)
		}
		for range 10 {
			w.push(w.members[2])
		}
		w.scaleDown()
		w.wantPushed("after scaling down", first)
		time.Sleep(5 * time.Second)
		w.wantSuccess("after scaling down", first)
	})
}

// A pod that restarts while the others are removed cannot take over what they have.
func TestScalingDownWithoutHandoverIsReported(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		w := startWorkload(t, 3)
		first := w.members[0]
		for range 10 {
			w.push(first)
		}
		w.settle()
		first.close()
		w.scaleDown()
		w.restart(false, first)
		isLoss := func(p health.Problem) bool { return p.Kind == "member-lost" }
		for _, wait := range []time.Duration{time.Minute, 10 * time.Minute} {
			time.Sleep(wait)
			if silent := w.backUp(first); !slices.Equal(silent, []string{"m1", "m2"}) || !slices.ContainsFunc(first.status(t).Problems, isLoss) {
				t.Errorf("a backup misses %q, and the problems are %+v; want both to name m1 and m2", silent, first.status(t).Problems)
			}
		}
		w.mu.Lock()
		w.pods[podAddress(1)], w.pods[podAddress(2)] = true, true
		w.mu.Unlock()
		w.restart(false, w.members[1:]...)
		w.settle()
		w.wantPushed("after scaling up again", first)
		w.wantSuccess("after scaling up again", first)
	})
}
