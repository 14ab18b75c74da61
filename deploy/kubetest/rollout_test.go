package kubetest

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"
)

// TestPinsAndRollbacksSurviveADaemonSetRollout replaces every member with one of the same name that has an empty disk.
func TestPinsAndRollbacksSurviveADaemonSetRollout(t *testing.T) {
	long(t)
	r := startCluster(t, 3).installRecipe("DaemonSet", "--set shutdownDelaySeconds=2")
	r.pushWorkloads(12)
	r.run(r.tidepool("pin " + strings.Join(r.workloads, " ")))
	const tag = "quay.io/acme/shop:1"
	_, good, _ := strings.Cut(r.rig("image", tag, "1"), "@")
	r.run(r.tidepool("warm " + tag))
	r.rig("image", tag, "1")
	r.run(r.tidepool("refresh " + tag))
	r.run(r.tidepool("tag quay.io/acme/shop@" + good + " 1"))

	r.run("kubectl -n tidepool rollout restart daemonset/tidepool")
	r.awaitRollout()
	r.step("all members are replaced")
	r.awaitRepairRound()
	for _, pod := range r.memberPods() {
		pins := r.query(inPod(pod, "pin"))
		for _, image := range r.workloads {
			if _, name, _ := strings.Cut(image, "/"); !strings.Contains(pins, name) {
				t.Errorf("want %s among the pins at %s:\n%s", image, pod, pins)
			}
		}
	}
	for _, node := range []string{"1", "2", "3"} {
		if got := r.rig("on", node, "crane", "digest", "127.0.0.1:5000/"+tag); got != good {
			t.Errorf("node %s gets %s, want the rollback's %s", node, got, good)
		}
	}
	r.rig("outage", "503")
	r.workloads = append(r.workloads, tag)
	r.withoutBypass("1", func() {
		r.schedule("1")
		r.awaitWorkloads("1")
	})
	if id := r.query("kubectl get pod app-12-on-1 -o jsonpath={..imageID}"); !strings.HasSuffix(id, good) {
		t.Errorf("the pod runs %s, want the rollback's %s", id, good)
	}
	r.step("12 pinned images and the rollback start in an outage")
}

// awaitRepairRound waits until all members have been up for longer than the minute between their checks of the pins.
func (r *release) awaitRepairRound() {
	for _, pod := range r.memberPods() {
		r.await("a round of repairs at "+pod, func() error {
			var status struct{ Now, Started time.Time }
			r.must(json.Unmarshal([]byte(r.query(inPod(pod, "status --json"))), &status))
			if up := status.Now.Sub(status.Started); up < 90*time.Second {
				return fmt.Errorf("it has been up for %v", up)
			}
			return nil
		})
	}
}
