package deploy_test

import (
	"bytes"
	"encoding/json"
	"flag"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
)

var update = flag.Bool("update", false, "write the generated schemas")

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func checkGenerated(t *testing.T, path, want string) {
	t.Helper()
	if *update {
		must(t, os.WriteFile(path, []byte(want), 0o644))
	}
	if got, err := os.ReadFile(path); err != nil || string(got) != want {
		t.Errorf("deploy/%s is out of date: run bash .ci/run generate (%v)", path, err)
	}
}

// Editors read the schema that the manual's first line names.
func TestSchema(t *testing.T) {
	want, err := config.Schema()
	must(t, err)
	checkGenerated(t, "config.schema.json", string(want)+"\n")
}

// setByChart are the keys of the configuration that the chart has values of its own for.
var setByChart = []string{"listen", "admin", "metrics", "data", "disk", "memory", "cluster", "shutdown_delay", "drain", "reload_on_change"}

// TestSchemaOfConfiguration has the chart's schema include the program's, so that helm refuses what a pod would.
func TestSchemaOfConfiguration(t *testing.T) {
	const path, begins = "chart/tidepool/values.schema.json", `  "definitions": `
	text, err := config.Schema()
	must(t, err)
	var schema map[string]any
	must(t, json.Unmarshal(bytes.ReplaceAll(text, []byte("#/properties/"), []byte("#/definitions/config/properties/")), &schema))
	delete(schema, "$schema")
	keys := schema["properties"].(map[string]any)
	for _, key := range setByChart {
		delete(keys, key)
	}
	access := keys["access"].(map[string]any)["properties"].(map[string]any)
	delete(access, "tls_cert")
	delete(access, "tls_key")
	// A schema's error cannot name the replacement, so the template tidepool.check rejects this key.
	keys["door"] = map[string]any{"deprecated": true, "description": "rejected: rename it to access"}
	asHelmReads(schema)
	want, err := json.MarshalIndent(map[string]any{"config": schema}, "  ", "  ")
	must(t, err)
	all, err := os.ReadFile(path)
	must(t, err)
	ours, _, ok := strings.Cut(string(all), begins)
	if !ok {
		t.Fatalf("%s has no %s", path, begins)
	}
	checkGenerated(t, path, ours+begins+string(want)+"\n}\n")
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
