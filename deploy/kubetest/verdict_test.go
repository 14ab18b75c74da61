package kubetest

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"
)

// The answers of tidepool status.
const (
	couldStart    = "a new node could start"
	couldNotStart = "a new node could not start"
	isUnknown     = "it is unknown whether a new node could start"
)

// probeNode is the node that shows what really happens in an outage, where it is expected to fail.
const probeNode = "9"

// TestVerdictMatchesTheNextOutage breaks the recipe in several ways, and compares each verdict with what a new node then does.
func TestVerdictMatchesTheNextOutage(t *testing.T) {
	long(t)
	r := startCluster(t, 2).installRecipe("StatefulSet", "--set replicas=2,shutdownDelaySeconds=2")
	r.runWorkloads(20)
	r.sendList()
	r.awaitSafe(false)
	r.withDeadLoadBalancer()
	r.withNodesThatSendNoName()
	r.withRulesThatDenyNodes()
	r.withBootImagesThatAreNotSafe()
	r.withTLS()
}

// awaitVerdict waits for an answer that comes with some texts.
func (r *release) awaitVerdict(answer string, texts ...string) {
	r.Helper()
	r.await("the verdict "+answer, func() error {
		var status struct {
			Nodes struct {
				Clusters []struct {
					Obstacles, Doubts []string
					LastBoot          struct{ Node, Address string } `json:"last_boot"`
				}
			}
		}
		r.must(json.Unmarshal([]byte(r.query(r.tidepool("status --json"))), &status))
		got := fmt.Sprint(status.Nodes.Clusters)
		for _, text := range texts {
			if !strings.Contains(got, text) {
				return fmt.Errorf("want %q in %s", text, got)
			}
		}
		if out := r.query(r.tidepool("status")); !strings.Contains(out, "kubernetes: "+answer) {
			return fmt.Errorf("status prints:\n%s", out)
		}
		r.step("%s: %s", answer, got)
		return nil
	})
}

// failsInAnOutage boots a node while the registries are down, and waits until the pods of some DaemonSets cannot get their images.
func (r *release) failsInAnOutage(daemonSets ...string) {
	r.Helper()
	r.rig("outage", "503")
	r.bootWithScript(probeNode, r.bootScript)
	for _, name := range daemonSets {
		r.query(`pod=$(kubectl -n kube-system get pods -l app=` + name + ` --field-selector spec.nodeName=node-` + probeNode + ` -o jsonpath={.items[0].metadata.name})
			kubectl -n kube-system get events --field-selector involvedObject.name=$pod,type=Warning | grep -i 'failed to pull'`)
	}
	r.step("in an outage, a new node cannot pull for %s", strings.Join(daemonSets, " and "))
	r.removeNode(probeNode)
	r.rig("outage", "off")
}

// withDeadLoadBalancer has a node start from the registries. Its kube-proxy then makes the address work after all.
func (r *release) withDeadLoadBalancer() {
	const rule = " FORWARD -d 10.0.1.1 -p tcp -j REJECT --reject-with tcp-reset"
	r.run("iptables -A" + rule)
	r.bootWithScript("3", r.bootScript)
	r.awaitNode("3")
	r.await("kube-proxy to hide the fault", func() error {
		_, err := r.try("on", "3", "curl", "-fsS", "--max-time", "2", "-I", "-H", "Tidepool-Node: node-3",
			"http://tidepool.corp:5000/v2/docker.io/acme/app-0/manifests/1")
		return err
	})
	r.sendList()
	r.awaitVerdict(isUnknown, "node-3 pulled")
	r.removeNode("3")
	r.failsInAnOutage("kube-proxy")
	r.run("iptables -D" + rule)
}

// withNodesThatSendNoName configures a node as GKE, Talos or k3s would, while another has a sandbox image from a registry that is gone.
func (r *release) withNodesThatSendNoName() {
	r.rig("on", "1", "ctr", "-n", "k8s.io", "images", "tag", "registry.k8s.io/pause:3.10", "k8s.gcr.io/pause:3.2")
	r.bootWithScript("4", regexp.MustCompile(`(?m)^.*(header\]|Tidepool-Node).*\n`).ReplaceAllString(r.bootScript, ""))
	r.awaitNode("4")
	r.query("kubectl get node node-1 -o jsonpath={.status.images} | grep k8s.gcr.io")
	r.sendList()
	r.awaitVerdict(couldStart, "node-4 http://tidepool.corp:5000")
	r.removeNode("4")
	r.rig("outage", "503")
	r.withoutBypass("5", func() { r.bootNewNode("5", "a yes") })
	r.removeNode("5")
	r.rig("outage", "off")
}

func (r *release) withRulesThatDenyNodes() {
	r.change("--set service.loadBalancerSourceRanges={10.0.0.0/8},clientNetworks={10.9.0.0/24}")
	r.awaitVerdictOfAll(couldNotStart)
	r.awaitVerdict(couldNotStart, "access.rules deny", "node-1, node-2")
	r.awaitOutput(r.tidepool("doctor || true"), "access.rules deny")
	r.failsInAnOutage("kube-proxy")
	r.change(`--set "clientNetworks={10.0.0.0/24,10.244.0.0/16}"`)
	r.awaitVerdictOfAll(couldStart)
}

// change upgrades some values, and touches the members, so that their kubelets update the configuration without delay.
func (r *release) change(flags string) {
	r.Helper()
	r.run("helm upgrade tidepool " + chartURL + " -n tidepool --reuse-values " + flags)
	r.query("kubectl annotate pods " + members + " --overwrite changed=$(date +%s)")
	r.awaitRollout()
}

func (r *release) awaitVerdictOfAll(answer string) {
	r.Helper()
	for _, pod := range r.memberPods() {
		r.awaitOutput(inPod(pod, "status"), "kubernetes: "+answer)
	}
}

func (r *release) withBootImagesThatAreNotSafe() {
	r.apply(`apiVersion: apps/v1
kind: DaemonSet
metadata: {name: agent, namespace: kube-system}
spec:
  selector: {matchLabels: {app: agent}}
  template:
    metadata: {labels: {app: agent}}
    spec:
      hostNetwork: true
      nodeSelector: {kubernetes.io/hostname: node-` + probeNode + `}
      tolerations: [{operator: Exists}]
      containers: [{name: agent, image: "quay.io/acme/missing:1"}]
`)
	r.sendList()
	r.awaitVerdict(couldNotStart, "quay.io/acme/missing:1")
	r.run(r.tidepool("purge --yes registry.k8s.io/kube-proxy:1"))
	r.awaitVerdict(couldNotStart, "registry.k8s.io/kube-proxy:1")
	r.failsInAnOutage("kube-proxy", "agent")
	r.run("kubectl -n kube-system delete daemonset agent")
	r.sendList()
	r.awaitVerdict(couldStart)
}

// withTLS enables TLS as the guide says, with a certificate for nothing but the nodes' address.
func (r *release) withTLS() {
	r.run(`cd $RIG/tmp
		openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1 -subj /CN=tidepool -keyout tls.key -out tls.crt \
		  -CA $RIG/pki/ca.crt -CAkey $RIG/pki/ca.key -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:tidepool.corp
		kubectl -n tidepool create secret generic server --from-file=tls.key --from-file=tls.crt --from-file=$RIG/pki/ca.crt`)
	r.change("--set tls.existingSecret=server,tls.caKey=ca.crt")
	r.sendList()
	r.awaitVerdict(couldNotStart, "now serves https")
	r.failsInAnOutage("kube-proxy")

	r.bootScript = r.query(r.tidepool("setup containerd --boot --address https://tidepool.corp:5000 --ca /run/tidepool/tls/ca.crt --fallback"))
	r.rig("outage", "503")
	r.withoutBypass("6", func() { r.bootNewNode("6", "enabling TLS") })
	r.rig("outage", "off")
	r.sendList()
	r.awaitVerdict(couldStart, "node-6 https://tidepool.corp:5000")
	r.removeNode("6")
	r.rig("outage", "drop")
	r.bootNewNode("7", "the registries' packets are dropped, with TLS")
}
