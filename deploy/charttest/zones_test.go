package charttest

import (
	"testing"

	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/chart/common/util"
	"helm.sh/helm/v4/pkg/chart/v2/loader"
	core "k8s.io/api/core/v1"
)

func TestClientsStayInTheirZoneWhereKubernetesCan(t *testing.T) {
	for _, x := range []struct{ version, values, want string }{
		{"v1.30.9", "", ""},
		{"v1.31.2-eks-1", "", "PreferClose"},
		{"v1.35.0", "", "PreferSameZone"},
		{"v1.35.0", "service: {trafficDistribution: null}", "PreferSameZone"}, // as after an upgrade with --reuse-values
		{"v1.35.0", "service: {trafficDistribution: none}", ""},
	} {
		c, err := loader.Load(dir)
		must(t, err)
		capabilities := common.DefaultCapabilities.Copy()
		capabilities.KubeVersion.Version = x.version
		v, err := util.ToRenderValues(c, values(t, x.values), common.ReleaseOptions{Name: release, Namespace: namespace}, capabilities)
		must(t, err)
		texts, err := withCluster(t)(c, v)
		must(t, err)
		got := ""
		for _, service := range only[*core.Service](objects(t, texts)) {
			if service.Spec.TrafficDistribution != nil {
				got += *service.Spec.TrafficDistribution
			}
		}
		if got != x.want {
			t.Errorf("%s with %q: the traffic distribution is %q, want %q", x.version, x.values, got, x.want)
		}
	}
}
