package config_test

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
)

// A host stands for an upstream by its name first, and by an endpoint only where that is one upstream's as it is.
func TestForward(t *testing.T) {
	const file = `
well_known: false
hosts: {hub.mirror.corp: docker.io, "local.corp:8443": r.corp, "*": apps}
aliases: [{from: "k8s.gcr.io/**", to: "r.corp/**"}]
upstreams:
  docker.io: {}
  r.corp: {endpoints: ["https://one.corp:443", "https://two.corp:8443", "http://three.corp:80", "http://four.corp:5000", "https://taken.corp"]}
  taken.corp: {endpoints: ["https://r.corp"]}
  port.corp:5000: {endpoints: ["https://shared.corp"]}
  other.corp: {endpoints: ["https://shared.corp/", "https://paths.corp/other"]}
  apps: {type: hosted}
  own: {endpoints: ["https://own.corp"]}
  all: {type: virtual, of: [r.corp, docker.io]}
`
	want := map[string]string{
		"docker.io": "docker.io", "index.docker.io": "docker.io", "registry-1.docker.io": "docker.io", "hub.mirror.corp": "docker.io",
		"r.corp": "r.corp", "one.corp": "r.corp", "two.corp:8443": "r.corp", "three.corp": "r.corp", "four.corp:5000": "r.corp",
		"local.corp:8443": "r.corp", "k8s.gcr.io": "k8s.gcr.io", "taken.corp": "taken.corp", "port.corp:5000": "port.corp:5000",
		"other.corp": "other.corp", "own": "own", "own.corp": "own", "all": "all", "apps": "apps",
	}
	for on, want := range map[string]map[string]string{"access: {forward_proxy: true}\n": want, "": nil} {
		l, err := load(t, on+file, config.Inputs{})
		if err != nil {
			t.Fatal(err)
		}
		if got := l.Forward(); !maps.Equal(got, want) || (got == nil) != (want == nil) {
			t.Errorf("%q: %v", on, got)
		}
		if names := slices.Concat(l.Guard().Hosts, l.ClientNames()); slices.Contains(names, "*") {
			t.Errorf("%q: want * to be the name of neither this server nor a registry, got %q", on, names)
		}
	}
}

func TestOnlyAHostedRegistryStandsInForOthers(t *testing.T) {
	for text, want := range map[string]string{
		`hosts: {"*": docker.io}`:   "type: hosted",
		`hosts: {"*": nobody.corp}`: "is not configured",
		"hosts: {'*': apps.corp}\nupstreams: {apps.corp: {type: hosted}}\nany_upstream: true": "remove one of them",
		"hosts: {'*.corp': apps.corp}\nupstreams: {apps.corp: {type: hosted}}":                "expected a host name",
	} {
		if _, err := load(t, text, config.Inputs{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", text, err, want)
		}
	}
}

func TestOnlyImportsIntoTheStandInMayLackPlatforms(t *testing.T) {
	c := config.Config{Hosts: map[string]string{"*": "old.corp"},
		Upstreams: map[string]*config.Upstream{"old.corp": {Type: config.Hosted}, "apps.corp": {Type: config.Hosted}}}
	if !c.AllowsImportedGaps("old.corp") || c.AllowsGaps("old.corp") || c.AllowsImportedGaps("apps.corp") {
		t.Error("want gaps for imports into old.corp, and neither for its clients nor for apps.corp")
	}
}
