package config_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
)

// TestHosted: a registry of tidepool's own can be named in four ways, and has no settings of others.
func TestHosted(t *testing.T) {
	for _, c := range []struct {
		yaml string
		in   config.Inputs
	}{
		{"upstreams: {apps.corp: {type: hosted}}\n", config.Inputs{}},
		{"", config.Inputs{Env: []string{"TIDEPOOL_HOSTED=apps.corp"}}},
		{"", config.Inputs{Flags: map[string][]string{"hosted": {"apps.corp"}}}},
	} {
		l, err := load(t, c.yaml, c.in)
		if err != nil {
			t.Fatal(err)
		}
		if !l.Hosted("apps.corp") || l.Hosted("docker.io") || !slices.Equal(l.HostedNames(), []string{"apps.corp"}) {
			t.Errorf("%+v: hosted are %v", c, l.HostedNames())
		}
	}
	l, err := load(t, "default_upstream: two\n", config.Inputs{Flags: map[string][]string{"hosted": {"one", "two"}}})
	if err != nil || !slices.Equal(l.HostedNames(), []string{"two", "one"}) {
		t.Errorf("%v, %v: want the default one first", l.HostedNames(), err)
	}
	for text, want := range map[string]string{
		"upstreams: {apps.corp: {type: hosted, fetches: 3}}":              "upstreams.apps.corp.fetches: a hosted registry is stored in tidepool",
		"upstreams: {apps.corp: {type: hosted, endpoints: ['http://x']}}": "upstreams.apps.corp.endpoints: a hosted registry is stored in tidepool",
		"push: {rules: [{on: 'docker.io/a/b:', newest: 1}]}":              "matches no tag",
		"push: {rules: [{on: 'docker.io/a/b:{x', newest: 1}]}":            "matches no tag",
		"push: {rules: [{on: 'docker.io/a/b@sha256:12', newest: 1}]}":     "leave the digest out",
		"push: {rules: [{on: 'docker.io/a/b:prod'}]}":                     "specify what is different",
		"push: {disk: 0}":           "push.disk: write a size",
		"push: {disk: 50% of free}": "push.disk: write a size",
		"push: {untagged: 0s}":      "push.untagged: a push needs some time",
	} {
		if _, err := load(t, text+"\n", config.Inputs{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s:\n got %v\nwant %s", text, err, want)
		}
	}
}
