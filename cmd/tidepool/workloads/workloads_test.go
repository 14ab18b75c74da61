package workloads

import (
	"errors"
	"slices"
	"strings"
	"testing"
)

const cluster = `{"apiVersion": "v1", "items": [
{"kind": "Node", "spec": {"podCIDR": "10.0.0.0/24"}, "status": {"nodeInfo": {"operatingSystem": "linux", "architecture": "arm64"},
  "images": [{"names": ["left/over:1"]}]}},
{"kind": "Node", "status": {"nodeInfo": {"operatingSystem": "linux", "architecture": "arm"}}},
{"kind": "Pod", "spec": {"initContainers": [{"name": "init", "image": "busybox"}],
  "volumes": [{"image": {"reference": "org/model:1"}}, {"emptyDir": {}}],
  "containers": [{"name": "a", "image": "nginx:1"}, {"name": "b", "image": "kind/loaded:1"}, {"name": "c", "image": "org/fixed@sha256:cc"},
    {"name": "d", "image": "r.test:5000/alias:1"}, {"name": "e", "image": "org/pulling:1"}]},
 "status": {"phase": "Running", "initContainerStatuses": [{"name": "init", "imageID": "docker-pullable://busybox@sha256:bb"}],
  "containerStatuses": [{"name": "e", "imageID": ""}, {"name": "a", "imageID": "docker.io/library/nginx@sha256:a1"},
    {"name": "b", "imageID": "sha256:0"},
    {"name": "c", "imageID": "docker.io/org/fixed@sha256:c2"}, {"name": "d", "imageID": "quay.io/org/first@sha256:dd"}]}},
{"kind": "Pod", "spec": {"containers": [{"name": "a", "image": "nginx:1"}]},
 "status": {"containerStatuses": [{"name": "a", "imageID": "docker.io/library/nginx@sha256:a2"}]}},
{"kind": "Pod", "spec": {"containers": [{"name": "a", "image": "org/finished:1"}]}, "status": {"phase": "Succeeded"}},
{"kind": "Deployment", "spec": {"template": {"spec": {"containers": [{"name": "a", "image": "nginx:1"}]}}}},
{"kind": "Deployment", "spec": {"replicas": 0, "template": {"spec": {"containers": [{"name": "a", "image": "org/idle:1"}]}}}},
{"kind": "CronJob", "spec": {"jobTemplate": {"spec": {"template": {"spec": {"containers": [{"name": "a", "image": "org/nightly:1"}]}}}}}}
], "kind": "List", "metadata": {"resourceVersion": ""}}
{"apiVersion": "v1", "kind": "Pod", "spec": {"containers": [{"name": "a", "image": "org/single:1"}]}}`

func TestImagesHaveTheDigestsOfTheirPods(t *testing.T) {
	var v Inventory
	if err := v.Read(strings.NewReader(cluster)); err != nil {
		t.Fatal(err)
	}
	want := strings.Fields(`busybox:latest@sha256:bb kind/loaded:1 nginx:1@sha256:a1 nginx:1@sha256:a2 org/fixed@sha256:cc org/idle:1 org/model:1
		org/nightly:1 org/pulling:1 org/single:1 quay.io/org/first@sha256:dd r.test:5000/alias:1`)
	if got := v.Images(); !slices.Equal(got, want) {
		t.Errorf("want %q\ngot  %q", want, got)
	}
	if got, want := v.Platforms(), []string{"linux/arm/v7", "linux/arm64"}; !slices.Equal(got, want) {
		t.Errorf("want %q, got %q", want, got)
	}
}

func TestTruncatedListIsAnError(t *testing.T) {
	list := cluster[:strings.LastIndex(cluster, "\n")]
	for n := range len(list) {
		if err := new(Inventory).Read(strings.NewReader(list[:n])); err == nil {
			t.Fatalf("the first %d bytes count as the whole list", n)
		}
	}
	if err := new(Inventory).Read(strings.NewReader(`{"services": {}}`)); !errors.Is(err, ErrOtherFormat) {
		t.Errorf("want %v, got %v", ErrOtherFormat, err)
	}
}
