package charttest

import (
	"encoding/json"
	"slices"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
)

// chartKeys are the keys of the configuration that the chart has values of its own for.
var chartKeys = []string{"listen", "admin", "metrics", "data", "disk", "memory", "cluster", "shutdown_delay", "drain", "reload_on_change"}

// examples has a value other than the default for each key of the configuration that the chart leaves to its users.
var examples = map[string]string{
	"access": "{open: true}", "admit": "{rules: [{'on': 'docker.io/**', age: 3d}]}", "bucket": "{url: 's3://images', region: eu-central-1, aws: {}}, upstreams: {r.corp: {type: hosted}}", "aliases": "[{from: k8s.gcr.io/**, to: registry.k8s.io/**}]", "any_upstream": "true", "connections_per_client": "7",
	"default_upstream": "ghcr.io", "deltas": "{fetch: never}", "fill": "whole", "hold": "1s", "hosts": "{a.corp: ghcr.io}",
	"in_use": "{complete: never}", "keep_vanished": "1d", "log": "{level: debug}", "missing": "1s", "offline": "true",
	"networks": "{berlin: [10.1.0.0/16]}", "overcommit": "true", "data_must_exist": "true", "push": "{gaps: true}", "ranges": "proven", "scrub": "1MiB/s",
	"tags": "[{match: '**', fresh: 1h}]", "traces": "{url: 'https://a/v1/traces'}",
	"uplink": "{limit: 1MiB/s}", "upstreams": "{r.corp: {endpoints: ['https://r']}}", "warm": "[{images: ['alpine:3']}]", "webhooks": "[{url: 'https://a'}]",
	"well_known": "false, default_upstream: r.corp, upstreams: {r.corp: {}}",
}

// TestRestarts has pods restarted by a change of the configuration only if it takes effect no other way.
func TestRestarts(t *testing.T) {
	var keys struct{ Properties map[string]any }
	text, err := config.Schema()
	must(t, err)
	must(t, json.Unmarshal(text, &keys))
	changes := []string{"access: {audit: log}", "push: {untagged: 1h}", "deltas: {processors: 0}"}
	for key := range keys.Properties {
		if example, ok := examples[key]; ok {
			changes = append(changes, key+": "+example)
		} else if !slices.Contains(chartKeys, key) {
			t.Errorf("examples has nothing for %s", key)
		}
	}
	sum := func(text string) (string, config.Config) {
		all := rendered(t, text)
		p := podsOf(t, all)
		return p.template.Annotations["checksum/config"], load(t, all, p)
	}
	before, started := sum("")
	for _, change := range changes {
		after, now := sum("config: {" + change + "}")
		now.Cluster = started.Cluster // it has the paths of this test
		now.Access.TLSCert, now.Access.TLSKey = started.Access.TLSCert, started.Access.TLSKey
		if _, waiting := now.Over(started); (len(waiting) > 0) != (before != after) {
			t.Errorf("%s restarts pods: %t; what takes effect at a start only: %v", change, before != after, waiting)
		}
	}
}
