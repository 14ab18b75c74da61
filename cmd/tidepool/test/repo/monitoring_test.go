package repo

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// TestMonitoring checks that the alerts and the dashboard ask for metrics that exist, in expressions that Prometheus reads.
func TestMonitoring(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	names, err := os.ReadFile(repoRoot + "metrics/testdata/names.txt")
	if err != nil {
		t.Fatal(err)
	}
	known := map[string]bool{}
	for line := range strings.Lines(string(names)) {
		name, kind, _ := strings.Cut(strings.TrimSpace(line), " ")
		known[name] = true
		if kind == "histogram" {
			known[name+"_bucket"] = true
		}
	}
	expressions := dashboardExpressions(t)
	alerts, err := os.ReadFile(repoRoot + "deploy/monitoring/alerts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range append(expressions, string(alerts)) {
		for _, name := range regexp.MustCompile(`tidepool_[a-z_]+`).FindAllString(text, -1) {
			if !known[name] {
				t.Errorf("there is no metric %s: %.200s", name, text)
			}
		}
	}

	// Grafana's variables stand for durations and names. What the panels ask becomes a rule, so that Prometheus reads it too.
	var rules struct {
		Groups []map[string]any `yaml:"groups"`
	}
	group := map[string]any{"name": "panels"}
	var all []map[string]string
	for _, text := range expressions {
		text = strings.NewReplacer("$__rate_interval", "5m", "$__range", "1h", "$instance", ".*").Replace(text)
		all = append(all, map[string]string{"record": "panel", "expr": text})
	}
	group["rules"], rules.Groups = all, []map[string]any{group}
	panels, err := yaml.Marshal(rules)
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "panels.yaml")
	if err := os.WriteFile(file, panels, 0o600); err != nil {
		t.Fatal(err)
	}
	promtool, err := exec.LookPath("promtool")
	if err != nil {
		testenv.Lacks(t, "promtool is not installed (Debian: prometheus)")
	}
	lint := exec.Command(promtool, "check", "rules", "--lint=none", repoRoot+"deploy/monitoring/alerts.yaml", file)
	if out, err := lint.CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
	cases := exec.Command(promtool, "test", "rules", "testdata/alerts_test.yaml", "testdata/alerts_daily_test.yaml")
	if out, err := cases.CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}

// Grafana's default thresholds turn any value above 80 red.
func TestDashboardColorsOnlyByItsOwnThresholds(t *testing.T) {
	b, err := os.ReadFile(repoRoot + "deploy/monitoring/dashboard.json")
	if err != nil {
		t.Fatal(err)
	}
	var dashboard struct {
		Panels []struct {
			Title, Type string
			Options     struct{ ColorMode string }
			FieldConfig struct {
				Defaults struct {
					Thresholds any
					Color      struct{ Mode string }
				}
			}
		}
	}
	if err := json.Unmarshal(b, &dashboard); err != nil {
		t.Fatal(err)
	}
	for _, p := range dashboard.Panels {
		isPlain := p.Options.ColorMode == "none" && p.FieldConfig.Defaults.Color.Mode == "fixed" // the value, and its sparkline
		if p.Type == "stat" && p.FieldConfig.Defaults.Thresholds == nil && !isPlain {
			t.Errorf("%q: want thresholds, or no color", p.Title)
		}
	}
}

// dashboardExpressions returns what the panels of the dashboard ask.
func dashboardExpressions(t *testing.T) (all []string) {
	t.Helper()
	b, err := os.ReadFile(repoRoot + "deploy/monitoring/dashboard.json")
	if err != nil {
		t.Fatal(err)
	}
	var dashboard struct {
		Panels []struct {
			Title   string
			Type    string
			Targets []struct{ Expr string }
		}
	}
	if err := json.Unmarshal(b, &dashboard); err != nil {
		t.Fatal(err)
	}
	for _, p := range dashboard.Panels {
		if p.Type != "row" && len(p.Targets) == 0 {
			t.Errorf("the panel %q asks nothing", p.Title)
		}
		for _, target := range p.Targets {
			all = append(all, target.Expr)
		}
	}
	return all
}
