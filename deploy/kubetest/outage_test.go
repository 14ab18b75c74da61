package kubetest

import (
	"slices"
	"strings"
	"testing"
)

func TestNewNodeStartsInAnOutage(t *testing.T) {
	r := startCluster(t, 2).installRecipe("StatefulSet", "--set replicas=2")
	r.withoutBypass("", func() { r.runWorkloads(6) })
	r.keepsOutsidersOut()
	r.awaitVerdict(isUnknown, "no node has been seen") // so the first list has come by itself
	r.upgrade("--reuse-values", r.publish("2.0.1"))
	r.sendList()
	r.awaitSafe(false)

	r.rig("outage", "503")
	r.withoutBypass("3", func() { r.bootNewNode("3", "an upgrade") })
	r.sendList()
	r.awaitVerdict(couldStart, "node-3 http://tidepool.corp:5000")
}

// keepsOutsidersOut requests a cached private image at both addresses that the recipe opens.
func (r *release) keepsOutsidersOut() {
	nodePort := r.query("kubectl -n tidepool get service tidepool -o jsonpath={..nodePort}")
	node := r.query("kubectl get pods " + members + " -o jsonpath={.items[0].status.hostIP}")
	for address, denials := range map[string][]string{"10.0.1.1:5000": {"000"}, node + ":" + nodePort: {"401", "403"}} {
		curl := "curl -s -o /dev/null -w %{http_code} --connect-timeout 3 -H Tidepool-Node:node-1 " +
			"http://" + address + "/v2/registry.corp/private/app-1/manifests/1"
		r.awaitOutput(curl, "200")
		if status := r.rig("outside", "sh", "-c", curl+" || true"); !slices.Contains(denials, status) {
			r.Errorf("a host outside the cluster gets %s at %s, want one of %q (000 is no connection)", status, address, denials)
		}
	}
}

// TestOutageOutlastsOperations has a new node start after each operation, all within one outage.
func TestOutageOutlastsOperations(t *testing.T) {
	long(t)
	for _, kind := range []string{"StatefulSet", "DaemonSet"} {
		t.Run(kind, func(t *testing.T) {
			r := startCluster(t, 3).installRecipe(kind, "")
			r.runWorkloads(20)
			r.sendList()
			r.awaitSafe(true)
			r.run("kubectl delete pods --all --wait=false")
			r.rig("outage", "503")
			for _, step := range []struct {
				name, node string
				do         func()
			}{
				{"the start of the outage", "4", func() {}},
				{"a drain", "5", r.drain},
				{"a scale-down", "6", r.scaleDown},
				{"a rollout", "7", r.rollOut},
				{"a cold restart", "8", r.restartWithoutDNS},
				{"the loss of the load balancer's node", "9", r.loseBalancedNode},
			} {
				step.do()
				r.withoutBypass(step.node, func() { r.bootNewNode(step.node, step.name) })
				if step.name == "a cold restart" {
					r.query("kubectl -n kube-system rollout status --timeout=1m deployment/coredns")
				}
				r.retire(step.node)
			}
		})
	}
}

// retire removes a node as Karpenter does, which also stops the pods of DaemonSets first.
func (r *release) retire(node string) {
	r.run("kubectl taint node node-" + node + " leaving:NoSchedule; kubectl delete pods " + members + " --field-selector spec.nodeName=node-" + node)
	r.removeNode(node)
}

func (r *release) drain() {
	r.run("kubectl drain node-3 --ignore-daemonsets --delete-emptydir-data --force")
	r.awaitRollout()
}

// scaleDown leaves two members. A DaemonSet's third one is terminated with its node, as the cluster autoscaler may do.
func (r *release) scaleDown() {
	if r.kind == "StatefulSet" {
		r.run("kubectl -n tidepool scale statefulset/tidepool --replicas=2")
		r.query("kubectl -n tidepool wait --for=delete pod/tidepool-2")
	}
	r.removeNode("3")
	r.awaitRollout()
}

// rollOut replaces all members while node 1 keeps requesting an image at the addresses in its hosts.toml, in their order.
func (r *release) rollOut() {
	r.run("kubectl -n tidepool rollout restart " + r.kind + "/tidepool")
	refused := r.rig("on", "1", "bash", "-c", `
		kubectl -n tidepool rollout status --timeout=5m `+r.kind+`/tidepool >/dev/null &
		while kill -0 $! 2>/dev/null; do
		  sleep 0.2
		  for url in $(grep -o 'http://[^"]*' /etc/containerd/certs.d/docker.io/hosts.toml | uniq); do
		    curl -fs -o /dev/null --connect-timeout 2 "${url%/}/acme/app-0/manifests/1" && continue 2
		  done
		  date +%T
		done`)
	if refused != "" {
		r.Errorf("want no request to fail at all addresses during a rollout, but some did at %s", strings.Fields(refused))
	}
	r.awaitRollout()
}

// restartWithoutDNS cuts the power of all nodes. Afterwards, DNS may run only on the next new node, which lacks its image.
func (r *release) restartWithoutDNS() {
	r.run(`kubectl -n kube-system patch deployment coredns --type=merge --patch '{"spec": {"strategy": {"type": "Recreate", "rollingUpdate": null},
		"template": {"spec": {"nodeSelector": {"kubernetes.io/hostname": "node-8"}}}}}'`)
	r.query(`test -z "$(kubectl -n kube-system get pods -l app=coredns -o jsonpath={..nodeName})"`)
	for _, command := range []string{"halt", "boot"} {
		r.rig(command, "1")
		r.rig(command, "2")
	}
	r.awaitOutput("kubectl get pods "+members+" -o jsonpath='{..restartCount} {..ready}'", "1 1 true true")
	r.query("curl -sS --max-time 2 http://tidepool.corp:5000/v2/")
	r.step("the members are ready again")
}

func (r *release) loseBalancedNode() {
	r.awaitSafe(true)
	r.removeNode(strings.TrimSpace(r.read("balancer.node")))
	r.query("curl -sS --max-time 2 http://tidepool.corp:5000/v2/")
}
