package charttest

import (
	"bytes"
	"encoding/json"
	"flag"
	"os"
	"slices"
	"strings"
	"testing"

	core "k8s.io/api/core/v1"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
)

var update = flag.Bool("update", false, "write what the program says about its configuration into the chart's schema")

// set are the keys of the configuration that the chart has values of its own for.
var set = []string{"listen", "admin", "metrics", "data", "disk", "memory", "cluster", "shutdown_delay", "drain", "reload_on_change"}

// TestSchemaOfConfiguration has the chart's schema include the program's, so that helm refuses what a pod would.
func TestSchemaOfConfiguration(t *testing.T) {
	const path, begins = dir + "/values.schema.json", `  "definitions": `
	text, err := config.Schema()
	must(t, err)
	var schema map[string]any
	must(t, json.Unmarshal(bytes.ReplaceAll(text, []byte("#/properties/"), []byte("#/definitions/config/properties/")), &schema))
	delete(schema, "$schema")
	keys := schema["properties"].(map[string]any)
	for _, key := range set {
		delete(keys, key)
	}
	access := keys["access"].(map[string]any)["properties"].(map[string]any)
	delete(access, "tls_cert")
	delete(access, "tls_key")
	asHelmReads(schema)
	want, err := json.MarshalIndent(map[string]any{"config": schema}, "  ", "  ")
	must(t, err)
	all, err := os.ReadFile(path)
	must(t, err)
	ours, _, ok := strings.Cut(string(all), begins)
	if !ok {
		t.Fatalf("%s has no %s", path, begins)
	}
	whole := ours + begins + string(want) + "\n}\n"
	if *update {
		must(t, os.WriteFile(path, []byte(whole), 0o644))
	} else if string(all) != whole {
		t.Error("it is not the program's: go test -run TestSchemaOfConfiguration . -update")
	}
}

// asHelmReads adds what Helm makes of the words on and off, which its YAML has for true and false. The template tidepool.given takes that back.
func asHelmReads(schema map[string]any) {
	for key, value := range schema {
		below, ok := value.(map[string]any)
		if !ok {
			continue
		}
		asHelmReads(below)
		if key == "on" {
			schema["true"] = below
		}
		if slices.Contains([]string{"limit", "requests", "scrub", "audit", "proxy"}, key) {
			schema[key] = map[string]any{"description": below["description"], "anyOf": []any{below, map[string]any{"enum": []bool{false}}}}
			delete(below, "description")
		}
	}
}

// TestOnAndOff has rules as the manual writes them.
func TestOnAndOff(t *testing.T) {
	o, err := render(t, `
replicas: 1
config:
  hold: 20s
  scrub: off
  upstreams: {apps.corp: {type: hosted}, ghcr.io: {requests: off, limit: off, proxy: off, credentials: [{username: a}]}}
  access: {audit: off, rules: [{who: anyone, may: pull, on: "docker.io/**"}]}
  push: {rules: [{on: "apps.corp/**", immutable: true}]}
  admit: {rules: [{on: ["ghcr.io/**"], age: 3d}]}
extraEnv: [{name: TIDEPOOL_PASSWORD_GHCR_IO, value: b}]`)
	must(t, err)
	text := only[*core.ConfigMap](objects(t, o))[0].Data["config.yaml"]
	loaded, err := config.Load(config.Inputs{File: "-", Stdin: strings.NewReader(text), Env: []string{"TIDEPOOL_PASSWORD_GHCR_IO=b"}})
	if err != nil || len(loaded.Door.Rules[0].On) != 1 {
		t.Errorf("%v\n%s", err, text)
	}
}

// TestMistypedConfiguration has helm name what is wrong below config.
func TestMistypedConfiguration(t *testing.T) {
	for text, says := range map[string]string{
		"config: {upstream: {}}":                                                  "upstream",
		"config: {upstreams: {docker.io: {endpoint: a}}}":                         "endpoint",
		"config: {upstreams: {docker.io: {endpoints: [a], type: x}}}":             "type",
		"config: {warm: [{image: alpine}]}":                                       "image",
		"config: {offline: sometimes}":                                            "offline",
		"config: {access: {rules: [{who: anyone, can: pull}]}}":                   "can",
		"config: {hold: 30s}":                                                     "20s or less",
		"config: {hold: 1m}":                                                      "20s or less",
		"config: {hold: forever}":                                                 "20s or less",
		"disk: 100%":                                                              "disk",
		"disk: 0GiB":                                                              "disk",
		"config: {aliases: [{from: 'a.corp/**', to: 'b.corp/**'}]}":               `"b.corp" is not configured`,
		"config: {hosts: {a.corp: b.corp}}":                                       `"b.corp" is not configured`,
		"config: {upstreams: {all: {type: virtual, of: b.corp}}}":                 `"b.corp" is not configured`,
		"config: {access: {rules: [{who: anybody, may: pull}]}}":                  "who",
		"config: {warm: [{images: [a], cron: '61 2 * * *'}]}":                     "cron",
		"config: {uplink: {windows: [{from: '25:00', to: '06:00', limit: off}]}}": "from",
		"config: {upstreams: {ghcr.io: {credentials: [{username: a}]}}}":          "TIDEPOOL_PASSWORD_GHCR_IO",
		"config: {hold: 2x}":                                                      "hold",
		"config: {upstreams: {docker.io: {limit: 20Mb/s}}}":                       "limit",
		"config: {upstreams: {docker.io: {endpoints: 'ftp://a'}}}":                "endpoints",
		"config: {default_upstream: hub.corp}":                                    "hub.corp",
	} {
		if _, err := render(t, text); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%s: %v", text, err)
		}
	}
}
