package charttest

import (
	"reflect"
	"strings"
	"testing"

	apps "k8s.io/api/apps/v1"
)

func statefulSetOf(t *testing.T, text string) *apps.StatefulSet {
	t.Helper()
	texts, err := render(t, text)
	must(t, err)
	for _, o := range objects(t, texts) {
		if set, ok := o.(*apps.StatefulSet); ok {
			set.Namespace = namespace
			return set
		}
	}
	t.Fatalf("%q has no StatefulSet", text)
	return nil
}

// A pod that restarts while the others are removed cannot take over their pushed images.
func TestScalingRestartsNoPod(t *testing.T) {
	if one, three := statefulSetOf(t, "replicas: 1"), statefulSetOf(t, "replicas: 3"); !reflect.DeepEqual(one.Spec.Template, three.Spec.Template) {
		t.Errorf("one replica has the pod\n%v\nand three have\n%v", one.Spec.Template, three.Spec.Template)
	}
}

func TestOnlyOneOfSeveralPodsWaitsForAPeer(t *testing.T) {
	for text, waits := range map[string]bool{"replicas: 1": false, "replicas: 2": true, "kind: DaemonSet\nreplicas: 1": true} {
		texts, err := render(t, text)
		must(t, err)
		if got := strings.Contains(texts["tidepool/templates/service.yaml"], "-headless-ip"); got != waits {
			t.Errorf("%q has the Service that makes pods wait: %t, want %t", text, got, waits)
		}
	}
}

func TestSingleServerBecomesAMemberBeforeItIsScaled(t *testing.T) {
	const singleServer = "replicas: 1\ncluster: {enabled: false}"
	for _, c := range []struct {
		from, to   string
		isRejected bool
	}{
		{singleServer, "replicas: 3", true},
		{singleServer, "replicas: 1", false},
		{singleServer, "replicas: 3\ncluster: {enabled: false}", false},
		{"replicas: 1", "replicas: 3", false},
		{"replicas: 3", "replicas: 1", false},
	} {
		_, err := render(t, c.to, statefulSetOf(t, c.from))
		if (err != nil) != c.isRejected || c.isRejected && !strings.Contains(err.Error(), "--set replicas=1 first") {
			t.Errorf("from %q to %q: got %v, want it rejected with the remedy: %t", c.from, c.to, err, c.isRejected)
		}
	}
}
