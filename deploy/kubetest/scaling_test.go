package kubetest

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// pushImages pushes an image to further repositories, and returns all names so far.
func (r *release) pushImages(names []string, n int) []string {
	for range n {
		names = append(names, fmt.Sprint("apps.corp/app-", len(names)))
		r.query("crane copy --insecure quay.io/acme/small:1 10.0.0.11:30500/" + names[len(names)-1] + ":1")
	}
	return names
}

// recallNewImage returns the path of its manifest under /v2/.
func (r *release) recallNewImage(name string) string {
	r.rig("image", name+":1", "1")
	digest := r.query("crane digest --insecure 10.0.0.11:30500/" + name + ":1")
	r.run(r.tidepool("recall --yes --because test " + name + "@" + digest))
	return name + "/manifests/" + digest
}

// TestScalingFromASingleServer upgrades one replica, and scales it to three, to one and to three again.
func TestScalingFromASingleServer(t *testing.T) {
	long(t)
	r := &release{cluster: startCluster(t, 1), kind: "StatefulSet"}
	r.publishEarlier("1.7.0")
	image := r.publish("2.0.0")
	r.run("helm install tidepool " + chartURL + " -n tidepool --create-namespace --version 1.7.0 " + singleRegistry)
	r.awaitRollout()
	r.rig("image", "quay.io/acme/small:1", "1")
	names := r.pushImages(nil, 4)
	recalled := []string{r.recallNewImage("quay.io/acme/bad")}

	out, err := r.try("run", "sh", "-c", "helm upgrade tidepool "+chartURL+" -n tidepool --reuse-values --set replicas=3")
	if err == nil || !strings.Contains(err.Error(), "--set replicas=1 first") {
		t.Fatalf("want an upgrade that also scales to be rejected, got %v: %s", err, out)
	}
	r.upgrade("--reuse-values", image)
	r.wantServedOnceReady(1, names, recalled)
	r.query(r.tidepool("doctor"))

	r.scale(3)
	r.wantServedOnceReady(3, names, recalled)
	names = r.pushImages(names, 12)
	r.scale(1)
	r.awaitOutput("kubectl get pods "+members+" --no-headers | wc -l | xargs printf '%s pods'", "1 pods")
	r.wantServedOnceReady(1, names, recalled)
	r.run(r.tidepool(backUp))
	r.awaitNoClusterProblem()

	recalled = append(recalled, r.recallNewImage("quay.io/acme/worse"))
	r.run("kubectl -n tidepool delete pod tidepool-0")
	deleted := time.Now()
	r.wantServedOnceReady(1, names, recalled)
	r.step("the single pod is ready %.0f s after its deletion", time.Since(deleted).Seconds())
	r.scale(3) // on the volumes of before, which lack that recall
	r.wantServedOnceReady(3, names, recalled)
}

func (r *release) scale(replicas int) {
	r.run(fmt.Sprintf("helm upgrade tidepool %s -n tidepool --reuse-values --set replicas=%d,checkUpgrades=false", chartURL, replicas))
	r.step("scaling to %d", replicas)
}

// wantServedOnceReady requests the pushed and the recalled images from each pod, once, as soon as that is ready.
func (r *release) wantServedOnceReady(replicas int, pushed, recalled []string) {
	r.Helper()
	const readyPods = ` -o jsonpath='{range .items[?(@.status.containerStatuses[0].ready==true)]}{.status.podIP} {end}'`
	var checked []string
	r.await("all pods to be ready", func() error {
		for _, address := range strings.Fields(r.query("kubectl get pods " + members + readyPods)) {
			if slices.Contains(checked, address) {
				continue
			}
			checked = append(checked, address)
			curl, want := "curl -s -w '%{http_code} '", strings.Repeat("403 ", len(recalled))+strings.Repeat("200 ", len(pushed))
			for _, path := range recalled {
				curl += " -o /dev/null http://" + address + ":5000/v2/" + path
			}
			for _, name := range pushed {
				curl += " -o /dev/null http://" + address + ":5000/v2/" + name + "/manifests/1"
			}
			if got := r.rig("on", "1", "sh", "-c", curl); got != strings.TrimSpace(want) {
				r.Errorf("the pod at %s responds with %s, want %s", address, got, want)
			}
		}
		if len(checked) < replicas {
			return fmt.Errorf("only %q are", checked)
		}
		return nil
	})
	for _, name := range pushed {
		r.query("crane validate --insecure --remote 10.0.0.11:30500/" + name + ":1")
	}
	r.step("%d pods serve %d pushed images, and none of %d recalled ones", replicas, len(pushed), len(recalled))
}

const backUp = "export --backup -o - >$RIG/tmp/backup.tar"

func (r *release) awaitNoClusterProblem() {
	r.Helper()
	for _, pod := range r.memberPods() {
		r.await("the problems to end", func() error {
			var status struct {
				Problems []struct {
					Title string
					Parts []string
				}
			}
			r.must(json.Unmarshal([]byte(r.query(inPod(pod, "status --json"))), &status))
			for _, p := range status.Problems {
				if slices.Contains(p.Parts, "cluster") {
					return fmt.Errorf("%s reports: %s", pod, p.Title)
				}
			}
			return nil
		})
	}
}

// TestDeletedNodesNeedNoOperator cuts the power of nodes and deletes them, as a cloud does with spot instances. Kubernetes itself then
// deletes their pods.
func TestDeletedNodesNeedNoOperator(t *testing.T) {
	long(t)
	r := &release{cluster: startCluster(t, 3), kind: "DaemonSet"}
	r.publish("2.0.0")
	r.run("helm install tidepool " + chartURL + " -n tidepool --create-namespace --set kind=DaemonSet,persistence.enabled=false," +
		"config.access.open=true,service.type=NodePort,service.nodePort=30500")
	r.awaitRollout()
	survivor := r.query("kubectl get pods " + members + " --field-selector spec.nodeName=node-1 -o name")
	r.keepDNSOn("1")
	deleteNode := func(node string) {
		r.rig("remove", node)
		deleted := time.Now()
		r.query(inPod(survivor, backUp))
		r.step("a backup succeeds %.0f s after node %s was deleted", time.Since(deleted).Seconds(), node)
		r.run(inPod(survivor, "recall --yes --because test quay.io/acme/bad@sha256:"+strings.Repeat(node, 64)))
		r.run(inPod(survivor, "reload"))
	}

	r.rig("halt", "3")
	r.awaitOutput(inPod(survivor, "status --json"), "member-gone")
	for end := time.Now().Add(100 * time.Second); time.Now().Before(end); <-time.After(10 * time.Second) { // two lookups of the Service
		if _, err := r.try("run", "sh", "-c", inPod(survivor, backUp)); err == nil || !strings.Contains(err.Error(), "node-3") {
			t.Fatalf("want a backup to fail while node-3 is only unreachable, got %v", err)
		}
	}
	deleteNode("3")
	r.awaitNoClusterProblem()

	r.rig("boot", "4")
	r.awaitNode("4")
	r.change(`--set checkUpgrades=false --set-json 'config.upstreams={"apps.corp": {"type": "hosted"}}'`)
	r.query(inPod(survivor, "reload"))
	r.rig("image", "quay.io/acme/small:1", "1")
	names := r.pushImages(nil, 6)
	deleteNode("2")
	for _, name := range names {
		r.run("grep -q " + name + " $RIG/tmp/backup.tar")
	}
}

// keepDNSOn keeps the cluster's only DNS server away from the nodes that a test deletes.
func (r *release) keepDNSOn(node string) {
	r.run(`kubectl -n kube-system patch deployment coredns --type=merge \
		--patch '{"spec": {"template": {"spec": {"nodeSelector": {"kubernetes.io/hostname": "node-` + node + `"}}}}}'`)
	r.query("kubectl -n kube-system rollout status --timeout=1m deployment/coredns")
}
