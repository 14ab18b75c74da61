package charttest

import (
	"os"
	"slices"
	"strings"
	"testing"

	batch "k8s.io/api/batch/v1"
	core "k8s.io/api/core/v1"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/proxy/access"
)

func TestClientNetworksGuardTheServiceAndThePulls(t *testing.T) {
	const set = "clientNetworks: [10.0.0.0/24]\nservice: {type: LoadBalancer}\n"
	all := rendered(t, set+`config: {access: {rules: [{who: anyone, deny: pull, on: "ghcr.io/**"}]}}`)
	service := only[*core.Service](all)[0].Spec
	if !slices.Equal(service.LoadBalancerSourceRanges, []string{"10.0.0.0/24"}) || service.ExternalTrafficPolicy != "Local" {
		t.Errorf("want a load balancer that admits the network and preserves addresses, got %+v", service)
	}
	guard, err := access.NewGuard(access.GuardOptions{Rules: load(t, all, podsOf(t, all)).Guard().Rules})
	must(t, err)
	for request, want := range map[string]bool{
		"10.0.0.7 pull docker.io": true, "10.0.0.7 pull ghcr.io": false, "10.0.1.7 pull docker.io": false,
		"10.0.0.7 admin ": false, "127.0.0.1 admin ": true,
	} {
		words := strings.Split(request, " ")
		id, err := guard.IdentityOf(access.Who("network:" + words[0]))
		must(t, err)
		if got := guard.Decide(id, access.Action(words[1]), words[2], "app").Allowed; got != want {
			t.Errorf("%s: allowed is %t, want %t", request, got, want)
		}
	}
	if service := only[*core.Service](rendered(t, "clientNetworks: [10.0.0.0/24]"))[0].Spec; service.ExternalTrafficPolicy != "" ||
		service.LoadBalancerSourceRanges != nil {
		t.Errorf("want nothing that the API server rejects for a cluster IP, got %+v", service)
	}
}

func TestNotesSayWhichRegistriesAreCached(t *testing.T) {
	for set, want := range map[string]string{
		"image: {repository: registry.corp/tidepool}": "Images from any other, such as tidepool's own from registry.corp, bypass",
		"config: {upstreams: {registry.corp: {}}}":    "quay.io, registry.corp, registry.k8s.io.\nImages from any other bypass",
	} {
		texts, err := render(t, "containerd: {configureNodes: true}\n"+set)
		must(t, err)
		if notes := texts["tidepool/templates/NOTES.txt"]; !strings.Contains(notes, want) {
			t.Errorf("%s: want %q in:\n%s", set, want, notes)
		}
	}
}

// The size is in the environment, because earlier images reject what they do not know in the configuration.
func TestMembersKnowTheSizeOfTheirClaim(t *testing.T) {
	all := rendered(t, "persistence: {size: 1Gi}")
	p := podsOf(t, all)
	if !slices.Contains(variables(t, p.container()), "POD_VOLUME_SIZE=1GiB") || load(t, all, p).Disk != (config.Budget{Percent: 80}) {
		t.Errorf("want disk: 80%% and the claim's size in %q", variables(t, p.container()))
	}
}

func TestListJobKnowsTheNameOnTheCertificate(t *testing.T) {
	recipe, err := os.ReadFile(dir + "/outage-proof.yaml")
	must(t, err)
	env := only[*batch.CronJob](rendered(t, string(recipe)))[0].Spec.JobTemplate.Spec.Template.Spec.Containers[0].Env
	want := []core.EnvVar{{Name: "POD_SERVICE", Value: "cache/pool-tidepool"}, {Name: "POD_NODES_ADDRESS", Value: "tidepool.corp:5000"}}
	if !slices.Equal(env, want) {
		t.Errorf("the job's environment is %v, want %v", env, want)
	}
}

// An internal NLB that preserves addresses cannot lead a node back to itself, and without them, all nodes share one connection limit.
func TestEKSRecipeDoesWithoutClientAddresses(t *testing.T) {
	all := rendered(t, block(t, "yaml", "aws-load-balancer"))
	annotations := only[*core.Service](all)[0].Annotations
	const prefix = "service.beta.kubernetes.io/aws-load-balancer-"
	if annotations[prefix+"nlb-target-type"] != "ip" || annotations[prefix+"target-group-attributes"] != "preserve_client_ip.enabled=false" {
		t.Errorf("want IP targets without preservation, got %v", annotations)
	}
	if text := only[*core.ConfigMap](all)[0].Data["config.yaml"]; !strings.Contains(text, "connections_per_client: 0") {
		t.Errorf("want no limit per client in:\n%s", text)
	}
}

func TestRouteHasTimeoutsOrAWarning(t *testing.T) {
	for timeouts, isSet := range map[string]bool{"{}": false, "null": false, "{request: 0s}": true} {
		texts, err := render(t, "httpRoute: {enabled: true, parentRefs: [{name: public}], timeouts: "+timeouts+"}")
		must(t, err)
		route, notes := texts["tidepool/templates/httproute.yaml"], texts["tidepool/templates/NOTES.txt"]
		if strings.Contains(route, "\n      timeouts:\n        request: 0s") != isSet || strings.Contains(route, "timeouts") != isSet {
			t.Errorf("timeouts: %s: want the field in the rule: %t\n%s", timeouts, isSet, route)
		}
		if strings.Contains(notes, "httpRoute.timeouts.request is not set") == isSet {
			t.Errorf("timeouts: %s: want a warning: %t\n%s", timeouts, !isSet, notes)
		}
	}
}
