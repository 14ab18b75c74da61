package charttest

import (
	"testing"

	"helm.sh/helm/v3/pkg/chart"
	"helm.sh/helm/v3/pkg/chartutil"
	"helm.sh/helm/v3/pkg/engine"
	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/dynamic/fake"
)

// withCluster renders as helm does with a cluster at hand that has these objects, and the namespace that every cluster has.
func withCluster(t *testing.T, has ...runtime.Object) func(*chart.Chart, chartutil.Values) (map[string]string, error) {
	t.Helper()
	s := runtime.NewScheme()
	must(t, core.AddToScheme(s))
	must(t, apps.AddToScheme(s))
	client := fake.NewSimpleDynamicClient(s, append(has, &core.Namespace{ObjectMeta: meta.ObjectMeta{Name: "default"}})...)
	return func(c *chart.Chart, v chartutil.Values) (map[string]string, error) {
		return engine.RenderWithClientProvider(c, v, cluster{client})
	}
}

// cluster is asked for what the chart looks up.
type cluster struct{ client dynamic.Interface }

func (c cluster) GetClientFor(_, kind string) (dynamic.NamespaceableResourceInterface, bool, error) {
	if kind == "StatefulSet" {
		return c.client.Resource(apps.SchemeGroupVersion.WithResource("statefulsets")), true, nil
	}
	resource := map[string]string{"Secret": "secrets", "Namespace": "namespaces"}[kind]
	return c.client.Resource(schema.GroupVersionResource{Version: "v1", Resource: resource}), kind == "Secret", nil
}
