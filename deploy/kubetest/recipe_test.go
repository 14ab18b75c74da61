package kubetest

import (
	"encoding/json"
	"flag"
	"strings"
	"testing"
	"time"
)

var recipeRuns = flag.Int("recipe-runs", 2, "how often TestRecipeIsConfirmedWithinFourMinutes installs the chart")

// TestRecipeIsConfirmedWithinFourMinutes follows the guide with twenty workloads. Each run has new members with empty volumes.
func TestRecipeIsConfirmedWithinFourMinutes(t *testing.T) {
	long(t)
	const flags = "--set shutdownDelaySeconds=0"
	r := startCluster(t, 3).installRecipe("StatefulSet", flags)
	r.pushWorkloads(20)
	for run := range *recipeRuns {
		if run > 0 {
			r.uninstallAndClean()
			r.install(flags)
		}
		r.schedule("1")
		r.awaitWorkloads("1")
		r.bootWithScript("4", r.bootScript)
		r.awaitNode("4")
		r.sendList()
		listed := time.Now()
		for tick := time.Tick(3 * time.Second); !r.isConfirmed(); <-tick {
			if time.Since(listed) > 4*time.Minute {
				t.Errorf("run %d: status does not confirm the recipe within four minutes", run+1)
				r.describeMembers()
				break
			}
		}
		r.step("run %d has ended %.0f s after the list", run+1, time.Since(listed).Seconds())
	}
}

// isConfirmed reports whether status says that all images are safe, and that a new node could start.
func (r *release) isConfirmed() bool {
	var status struct{ Outage outageReport }
	r.must(json.Unmarshal([]byte(r.query(r.tidepool("status --json"))), &status))
	return r.isSafe(status.Outage) && strings.Contains(r.query(r.tidepool("status")), "kubernetes: "+couldStart)
}

func (r *release) describeMembers() {
	for _, pod := range r.memberPods() {
		r.Log(pod, r.query(inPod(pod, "status --json")), r.query("kubectl -n tidepool logs "+pod))
	}
	r.Log(r.read("registry.log"))
	r.describe()
}

// uninstallAndClean leaves the cluster as it was before the chart was installed.
func (r *release) uninstallAndClean() {
	r.removeNode("4")
	r.run(`kubectl delete pods --all --grace-period=1
		helm uninstall tidepool -n tidepool --wait --cascade foreground
		kubectl -n tidepool delete jobs,pvc --all
		find $RIG/volumes -mindepth 2 -delete
		kubectl get pv -o name | xargs kubectl patch --type=merge --patch '{"spec": {"claimRef": null}}'`)
	r.rig("on", "1", "sh", "-ec", `digests=$(ctr -n k8s.io images ls | awk '$1 ~ "/app-" {print $3}')
		ctr -n k8s.io images ls | grep -F "$digests" | cut -d' ' -f1 | xargs ctr -n k8s.io images rm --sync`)
}
