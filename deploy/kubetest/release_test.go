package kubetest

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
)

const (
	chartDir = "../chart/tidepool"
	chartURL = "oci://registry.corp/charts/tidepool"
	members  = "-n tidepool -l app.kubernetes.io/name=tidepool"
)

// release is the chart, installed in a cluster.
type release struct {
	*cluster
	kind       string
	workloads  []string // their images
	bootScript string
}

// publish releases this checkout, and returns its image.
func (c *cluster) publish(version string) string {
	binary, err := programtest.StaticBinary()
	c.must(err)
	return c.rig("publish", binary, chartDir, version)
}

// installRecipe follows docs/kubernetes.md, with the recipe's values unchanged.
func (c *cluster) installRecipe(kind, flags string) *release {
	r := &release{cluster: c, kind: kind}
	c.publish("2.0.0")
	c.run(`kubectl create namespace tidepool
		for namespace in tidepool default; do
		  kubectl -n $namespace create secret docker-registry registries --from-file=.dockerconfigjson=$HOME/.docker/config.json
		done`)
	r.install(flags)
	return r
}

func (r *release) install(flags string) {
	r.run(fmt.Sprintf("helm install tidepool %s -n tidepool -f %s/outage-proof.yaml --set kind=%s %s", chartURL, chartDir, r.kind, flags))
	r.rig("balance", "tidepool", "tidepool")
	r.awaitRollout()
	r.query("curl -sS --max-time 2 http://tidepool.corp:5000/v2/")
	r.bootScript = r.query(r.tidepool("setup containerd --boot --address tidepool.corp:5000 --fallback"))
	r.step("the chart is installed")
}

// tidepool returns the line that runs a command in a member.
func (r *release) tidepool(args string) string {
	return fmt.Sprintf("kubectl -n tidepool exec %s/tidepool -- /usr/bin/tidepool %s", r.kind, args)
}

func inPod(pod, args string) string {
	return fmt.Sprintf("kubectl -n tidepool exec %s -- /usr/bin/tidepool %s", pod, args)
}

func (r *release) memberPods() []string {
	return strings.Fields(r.query("kubectl get pods " + members + " -o name"))
}

func (r *release) awaitRollout() {
	r.Helper()
	for _, workload := range []string{r.kind + "/tidepool", "daemonset/tidepool-nodes"} {
		r.query("kubectl -n tidepool rollout status --timeout=1m " + workload)
	}
}

// upgrade expects all members to run an image afterwards, and returns Helm's notes.
func (r *release) upgrade(flags, image string) (notes string) {
	r.Helper()
	notes = r.run("helm upgrade tidepool " + chartURL + " -n tidepool " + flags)
	r.awaitRollout()
	images := strings.Fields(r.query("kubectl get pods " + members + " -o jsonpath={..spec.containers[0].image}"))
	if !slices.Equal(slices.Compact(images), []string{image}) {
		r.Fatalf("after helm upgrade %s, the members run %q, want %s", flags, images, image)
	}
	r.step("upgraded with %s", flags)
	return notes
}

// pushWorkloads creates images at all registries. A third are private.
func (r *release) pushWorkloads(n int) {
	places := []string{"docker.io/acme", "registry.corp/private", "registry-1.docker.io/bitnami", "ghcr.io/acme", "docker.io/private", "quay.io/acme"}
	for i := range n {
		image := fmt.Sprintf("%s/app-%d:1", places[i%len(places)], i)
		r.rig("image", image, "1", "1")
		r.workloads = append(r.workloads, image)
	}
}

// schedule creates a pod of each workload for a node, which need not exist yet.
func (r *release) schedule(node string) {
	var pods strings.Builder
	for i, image := range r.workloads {
		fmt.Fprintf(&pods, `---
apiVersion: v1
kind: Pod
metadata: {name: app-%d-on-%s, labels: {node: "%[2]s"}}
spec:
  nodeSelector: {kubernetes.io/hostname: node-%[2]s}
  automountServiceAccountToken: false
  imagePullSecrets: [{name: registries}]
  containers: [{name: app, image: %q}]
`, i, node, image)
	}
	r.apply(pods.String())
}

// awaitWorkloads returns when the first and the last of them started on a node.
func (r *release) awaitWorkloads(node string) (first, last time.Time) {
	r.Helper()
	var starts []string
	r.await("all workloads on node "+node, func() error {
		starts = strings.Fields(r.query("kubectl get pods -o jsonpath={..state.running.startedAt} -l node=" + node))
		if len(starts) != len(r.workloads) {
			return fmt.Errorf("%d of %d run", len(starts), len(r.workloads))
		}
		return nil
	})
	r.must(first.UnmarshalText([]byte(slices.Min(starts))))
	r.must(last.UnmarshalText([]byte(slices.Max(starts))))
	return first, last
}

// runWorkloads starts new images on node 1.
func (r *release) runWorkloads(n int) {
	r.pushWorkloads(n)
	r.schedule("1")
	r.awaitWorkloads("1")
	r.step("%d workloads run", n)
}

// sendList does what the CronJob does every hour.
func (r *release) sendList() {
	r.Helper()
	r.query("kubectl get nodes -o jsonpath='{.items[*].status.images}' | grep pause") // a kubelet refreshes its images only every 30 seconds
	r.query(`job=list-$(date +%s)
		kubectl -n tidepool create job $job --from=cronjob/tidepool-list
		kubectl -n tidepool wait --for=condition=Complete --timeout=1m job/$job`)
}

// outageReport is the part of the status that says which images survive an outage.
type outageReport struct {
	InUse           int `json:"in_use"`
	Safe, Redundant int
	Silent          []string
	AtRisk          []any `json:"at_risk"`
}

func (r *release) isSafe(o outageReport) bool {
	const addOns = 5 // the sandbox, the network plugin, kube-proxy, DNS and tidepool
	return o.InUse >= len(r.workloads)+addOns && o.Safe == o.InUse && len(o.Silent) == 0
}

// awaitSafe waits until tidepool status promises that all images survive an outage, with or without one member.
func (r *release) awaitSafe(withoutOne bool) {
	r.Helper()
	r.await("all images to be safe", func() error {
		var status struct{ Outage outageReport }
		r.must(json.Unmarshal([]byte(r.query(r.tidepool("status --json"))), &status))
		if o := status.Outage; !r.isSafe(o) || withoutOne && o.Redundant < o.InUse {
			return fmt.Errorf("the report is %+v", o)
		}
		return nil
	})
	r.step("all images are safe")
}

// bootNewNode adds an empty node as an autoscaler does: its pods are already pending, and its user data is the boot script.
func (r *release) bootNewNode(node, after string) {
	r.Helper()
	r.schedule(node)
	booted := r.bootWithScript(node, r.bootScript)
	first, last := r.awaitWorkloads(node)
	r.step("after %s, a new node runs the first workload %.0f s after boot, and all %d after %.0f s", after, first.Sub(booted).Seconds(),
		len(r.workloads), last.Sub(booted).Seconds())
}

// bootWithScript returns when the node was powered on.
func (r *release) bootWithScript(node, script string) time.Time {
	r.Helper()
	r.rig("create", node)
	r.must(os.WriteFile(filepath.Join(r.dir, "node-"+node, "user-data"), []byte(script+"\n"), 0o600))
	booted := time.Now()
	r.rig("boot", node)
	return booted
}

// awaitNode waits until a node is ready, and the chart's pod on it too.
func (r *release) awaitNode(node string) {
	r.Helper()
	r.query("kubectl wait --for=condition=Ready --timeout=1m node/node-" + node)
	r.awaitRollout()
}

// removeNode terminates a node without warning, and deletes its pods sooner than Kubernetes would.
func (r *release) removeNode(node string) {
	r.rig("remove", node)
	r.query("kubectl delete pods -A --force --wait=false --field-selector spec.nodeName=node-" + node)
}

// publishEarlier publishes a release whose binary the step longcluster has built, and returns its image.
func (c *cluster) publishEarlier(version string) string {
	commit := map[string]string{"1.7.0": "d34cc83d", "1.8.0": "3d50c9c8"}[version]
	dir := filepath.Join(c.dir, commit)
	out, err := exec.Command("sh", "-c", `mkdir -p "$1" && git -C ../.. archive "$0" deploy/chart | tar -x -C "$1"`, commit, dir).CombinedOutput()
	if err != nil {
		c.Fatalf("%v: %s", err, out)
	}
	return c.rig("publish", os.Getenv("TIDEPOOL_EARLIER_PREFIX")+commit, filepath.Join(dir, "deploy/chart/tidepool"), version)
}
