package charttest

import (
	"strings"
	"testing"

	"helm.sh/helm/v4/pkg/chart"
	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/engine"
	apps "k8s.io/api/apps/v1"
	batch "k8s.io/api/batch/v1"
	core "k8s.io/api/core/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/dynamic/fake"
)

// withCluster renders as helm does with a cluster at hand that has these objects, and the namespace that every cluster has.
func withCluster(t *testing.T, has ...runtime.Object) func(chart.Charter, common.Values) (map[string]string, error) {
	t.Helper()
	s := runtime.NewScheme()
	must(t, core.AddToScheme(s))
	must(t, apps.AddToScheme(s))
	must(t, batch.AddToScheme(s))
	client := fake.NewSimpleDynamicClient(s, append(has, &core.Namespace{ObjectMeta: meta.ObjectMeta{Name: "default"}})...)
	return func(c chart.Charter, v common.Values) (map[string]string, error) {
		return engine.RenderWithClientProvider(c, v, cluster{client})
	}
}

// cluster is asked for what the chart looks up.
type cluster struct{ client dynamic.Interface }

func (c cluster) GetClientFor(apiVersion, kind string) (dynamic.NamespaceableResourceInterface, bool, error) {
	version, err := schema.ParseGroupVersion(apiVersion)
	return c.client.Resource(version.WithResource(strings.ToLower(kind) + "s")), kind != "Namespace", err
}
