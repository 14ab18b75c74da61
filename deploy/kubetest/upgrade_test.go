package kubetest

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// TestLifeOfADefaultRelease starts with the last release and without the recipe, and ends with an uninstall.
func TestLifeOfADefaultRelease(t *testing.T) {
	long(t)
	r := &release{cluster: startCluster(t, 3), kind: "StatefulSet"}
	r.loadUnevenly()
	r.publishEarlier("1.8.0")
	const values = "--set containerd.configureNodes=true,shutdownDelaySeconds=2"
	r.run("helm install tidepool " + chartURL + " -n tidepool --create-namespace " + values)
	r.awaitRollout()

	image := r.publish("2.0.0")
	r.upgrade("--reuse-values", image)
	nodes := strings.Fields(r.query("kubectl get pods " + members + " -o jsonpath={..spec.nodeName}"))
	slices.Sort(nodes)
	if !slices.Equal(nodes, []string{"node-1", "node-2", "node-3"}) {
		t.Errorf("the members are on %q, want one on each node", nodes)
	}
	r.upgrade("--reuse-values", image)
	r.reportsPullSecrets()
	r.upgrade(values+",imageList.enabled=true,containerd.fallback=false", image)
	r.awaitVerdict(isUnknown, "not safe", "registry.corp/tidepool")
	r.reportsNodeThatIgnoresItsFiles()
	r.staysConfiguredWhenPreempted()

	r.run("helm uninstall tidepool -n tidepool")
	r.query("! ls $RIG/node-*/containerd/certs.d/*/hosts.toml")
}

const (
	singleRegistry = "--set replicas=1,shutdownDelaySeconds=0,containerd.configureNodes=true,service.type=NodePort,service.nodePort=30500," +
		`config.access.open=true --set-json 'config.upstreams={"apps.corp": {"type": "hosted"}}'`
	pushed = "10.0.0.11:30500/apps.corp/app:1"
)

// TestUpgradeFromAnEarlierChart installs 1.7.0 on a volume that is only a directory, pushes an image, and upgrades.
func TestUpgradeFromAnEarlierChart(t *testing.T) {
	long(t)
	r := &release{cluster: startCluster(t, 1), kind: "StatefulSet"}
	first := r.publishEarlier("1.7.0")
	image := r.publish("2.0.0")
	const values = singleRegistry + " --set persistence.size=16Mi"
	r.rig("image", "quay.io/acme/small:1", "2")
	install := func(flags string) {
		r.run("helm uninstall tidepool -n tidepool --ignore-not-found --wait --cascade foreground; kubectl -n tidepool delete pvc --all")
		r.run("helm install tidepool " + chartURL + " -n tidepool --create-namespace --version 1.7.0 " + values + " " + flags)
		r.awaitRollout()
		r.query("crane copy --insecure quay.io/acme/small:1 " + pushed)
		r.step("installed 1.7.0")
	}
	for _, flags := range []string{values, "--reuse-values"} {
		install("")
		r.upgrade(flags, image)
		r.query("crane validate --insecure --remote " + pushed)
		r.staysWithinItsClaim()
		if out := r.query(r.tidepool("status")) + r.query(r.tidepool("doctor || true")); strings.Contains(out, "new node") {
			t.Errorf("want nothing about new nodes without a list, got:\n%s", out)
		}
	}
	_, digest, _ := strings.Cut(first, "@")
	r.upgrade("--reuse-values --set image.digest="+digest, first)
	r.upgrade("--reuse-values --set image.digest=", image)

	own := "registry.corp/own@" + digest
	r.run("crane copy " + first + " registry.corp/own:1")
	install("--set image.repository=registry.corp/own,image.tag=" + digest)
	for _, flags := range []string{"--reuse-values", "--reuse-values --set image.tag=" + digest} {
		if notes := r.upgrade(flags, own); !strings.Contains(notes, "was not upgraded") {
			t.Errorf("want a note that the image was not upgraded, got:\n%s", notes)
		}
	}
}

func (r *release) staysWithinItsClaim() {
	var status struct {
		Disk struct {
			Budget int64 `json:"budget_bytes"`
		}
	}
	r.must(json.Unmarshal([]byte(r.query(r.tidepool("status --json"))), &status))
	if budget := status.Disk.Budget; budget < 8<<20 || budget > 16<<20 {
		r.Errorf("the budget is %d bytes, want most of the claim's 16Mi", budget)
	}
}

// loadUnevenly makes node 1 the scheduler's favorite.
func (r *release) loadUnevenly() {
	for _, node := range []string{"2", "3"} {
		r.reserve("load-"+node, node, "", r.allocatableMillicores(node)*2/3)
	}
}

func (r *release) allocatableMillicores(node string) int {
	cores, err := strconv.Atoi(r.query("kubectl get node node-" + node + " -o jsonpath={.status.allocatable.cpu}"))
	r.must(err)
	return 1000 * cores
}

// reserve starts an idle pod that requests CPU.
func (r *release) reserve(name, node, priorityClass string, millicores int) {
	r.apply(fmt.Sprintf(`apiVersion: v1
kind: Pod
metadata: {name: %s}
spec:
  nodeSelector: {kubernetes.io/hostname: node-%s}
  priorityClassName: %q
  containers: [{name: idle, image: "registry.k8s.io/pause:3.10", resources: {requests: {cpu: %dm}}}]
`, name, node, priorityClass, millicores))
	r.query("kubectl wait --for=condition=Ready pod/" + name)
}

func (r *release) reportsPullSecrets() {
	r.run("kubectl create secret docker-registry registries --from-file=.dockerconfigjson=$HOME/.docker/config.json")
	r.runWorkloads(5)
	r.awaitOutput(r.tidepool("status"), "docker.io/private/app-4")
	r.awaitOutput(r.tidepool("doctor || true"), "docker.io/private/app-4")
}

// reportsNodeThatIgnoresItsFiles adds config_path to a node without restarting its containerd.
func (r *release) reportsNodeThatIgnoresItsFiles() {
	r.Setenv("STOCK", "1")
	r.rig("boot", "4")
	r.awaitOutput("kubectl -n tidepool get events --field-selector reason=Unhealthy",
		`set config_path = "/etc/containerd/certs.d" in /etc/containerd/config.toml`)
	r.must(os.WriteFile(filepath.Join(r.dir, "node-4/containerd/config.toml"), []byte(r.read("node-1/containerd/config.toml")), 0o600))
	r.awaitRollout()
	r.workloads = r.workloads[:1]
	for _, node := range []string{"2", "3", "4"} {
		r.schedule(node)
		r.awaitWorkloads(node)
	}
	r.sendList()
	r.awaitOutput(r.tidepool("status"), "never pulled through tidepool: node-4")
}

func (r *release) staysConfiguredWhenPreempted() {
	const running = "kubectl -n tidepool get pods -l app.kubernetes.io/name=tidepool-nodes --field-selector spec.nodeName=node-4 -o name"
	r.run("kubectl create priorityclass urgent --value=1000")
	r.reserve("urgent", "4", "urgent", r.allocatableMillicores("4"))
	if pods := r.query(running); pods != "" {
		r.Fatalf("want the node's pod to be preempted, got %s", pods)
	}
	r.run("grep Tidepool-Node $RIG/node-4/containerd/certs.d/docker.io/hosts.toml")
	r.run("kubectl delete pod urgent")
	r.awaitRollout()
}
