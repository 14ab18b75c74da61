package workloads

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestWhatANewNodeNeeds(t *testing.T) {
	for _, x := range []struct {
		onNode, extra string
		want          []string
		hasSandbox    bool
	}{
		{`"registry.k8s.io/pause@sha256:aa", "registry.k8s.io/pause:3.10"`, "app:2", []string{"cni:1", "registry.k8s.io/pause:3.10"}, true},
		{`"docker.io/rancher/mirrored-pause:3.6"`, "", []string{"cni:1", "docker.io/rancher/mirrored-pause:3.6"}, true},
		{`"ecr.test/eks/pause:3.10", "localhost/kubernetes/pause:latest"`, "", []string{"cni:1"}, true},
		{`"docker.io/pause/unpause:1"`, "", []string{"cni:1"}, false},
		{`"k8s.gcr.io/pause:3.2"]}, {"names": ["registry.k8s.io/pause:3.10"`, "", []string{"cni:1", "registry.k8s.io/pause:3.10"}, true},
		{``, "quay.test/release@sha256:aa", []string{"cni:1", "quay.test/release@sha256:aa"}, true},
		{``, "gke.test/pause:3.8", []string{"cni:1", "gke.test/pause:3.8"}, true},
	} {
		var v Inventory
		err := v.Read(strings.NewReader(`{"apiVersion": "v1", "items": [
			{"metadata": {"name": "a"}, "status": {"nodeInfo": {"operatingSystem": "linux"}, "images": [{"names": [` + x.onNode + `]}]}},
			{"metadata": {"name": "b"}, "status": {"nodeInfo": {"operatingSystem": "windows"}}},
			{"metadata": {"ownerReferences": [{"kind": "DaemonSet"}]}, "spec": {"containers": [{"image": "cni:1"}]}},
			{"metadata": {"ownerReferences": [{"kind": "ReplicaSet"}]}, "spec": {"containers": [{"image": "app:1"}]}}]}`))
		if err != nil {
			t.Fatal(err)
		}
		if c := v.Cluster(strings.Fields(x.extra)); !slices.Equal(c.BootImages, x.want) || c.HasSandbox != x.hasSandbox || len(c.Nodes) != 1 {
			t.Errorf("got %+v, want one node and %+v", c, x)
		}
	}
}

func TestListWithoutNodesHasNoSandbox(t *testing.T) {
	if c := new(Inventory).Cluster([]string{"team/app:1", "team/db:1"}); len(c.BootImages) > 0 || c.HasSandbox {
		t.Errorf("got %+v, want no boot images", c)
	}
}

func TestBootImagesComeFromDaemonSetsAndTheNewestNode(t *testing.T) {
	node := func(name, day, ready string, images ...string) string {
		return fmt.Sprintf(`{"metadata": {"name": %q, "creationTimestamp": "2026-01-%sT00:00:00Z"}, "status": {"nodeInfo": {"operatingSystem": "linux"},
			"conditions": [{"type": "Ready", "status": %q}], "images": [{"names": ["%s"]}]}}`, name, day, ready, strings.Join(images, `"]}, {"names": ["`))
	}
	var v Inventory
	err := v.Read(strings.NewReader(`{"apiVersion": "v1", "items": [` + node("a", "01", "True", "old.test/pause:3.1", "r.test/pause:3.8") + "," +
		node("b", "02", "True", "r.test/pause:3.9", "r.test/pause:3.10") + "," + node("c", "03", "False") + `,
		{"spec": {"containers": [{"image": "r.test/pause:3.10"}]}},
		{"metadata": {"ownerReferences": [{"kind": "DaemonSet"}]}, "status": {"containerStatuses": [{"name": "a", "imageID": "sha256:aa"}]},
			"spec": {"nodeName": "b", "containers": [{"name": "a", "image": "cni:1"}, {"name": "b", "image": "pending:1"}]}},
		{"status": {"desiredNumberScheduled": 0}, "spec": {"template": {"spec": {"containers": [{"image": "no-pods:1"}]}}}},
		{"status": {"desiredNumberScheduled": 0},
			"spec": {"template": {"spec": {"nodeSelector": {"kubernetes.io/os": "windows"}, "containers": [{"image": "windows:1"}]}}}}]}`))
	if err != nil {
		t.Fatal(err)
	}
	c := v.Cluster(nil)
	if want := []string{"cni:1", "no-pods:1", "pending:1", "r.test/pause:3.9"}; !slices.Equal(c.BootImages, want) {
		t.Errorf("the boot images are %q, want %q", c.BootImages, want)
	}
	if want := []string{"cni:1", "r.test/pause:3.9"}; !slices.Equal(c.Nodes[1].FirstImages, want) || c.Nodes[2].FirstImages != nil {
		t.Errorf("want the first images %q on b, and none on the node that is not ready, got %+v", want, c.Nodes)
	}
	if images := v.Images(); slices.Contains(images, "old.test/pause:3.1") || !slices.Contains(images, "r.test/pause:3.8") {
		t.Errorf("want each node's sandbox in the list, but no unused one, got %q", images)
	}
}
