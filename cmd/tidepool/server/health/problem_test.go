package health

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"
)

const repoRoot = "../../../../"

func read(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func decode[T any](t *testing.T, text string) (v T) {
	t.Helper()
	d := json.NewDecoder(strings.NewReader(text))
	d.DisallowUnknownFields()
	if err := d.Decode(&v); err != nil {
		t.Fatal(err)
	}
	return v
}

// TestWebUI gives the same examples to the three views.
func TestEveryKindIsFound(t *testing.T) {
	examples := decode[map[string]Facts](t, read(t, "testdata/kinds.json"))
	for _, k := range Definitions {
		got := Problems(examples[string(k.Kind)])
		if len(got) != 1 || got[0].Kind != string(k.Kind) {
			t.Errorf("want only %s for its example in testdata/kinds.json, got %+v", k.Kind, got)
		} else if p := got[0]; p.Remedy == "" || len(p.Parts) == 0 || strings.ContainsAny(p.Title+p.Remedy+p.Command, "%{|") {
			t.Errorf("want a remedy, a part and no placeholder in %+v", p)
		}
	}
}

func urgency(level string) int { return slices.Index([]string{Info, Warning, Critical}, level) }

func TestKindsAreOrderedAndDocumented(t *testing.T) {
	if !slices.IsSortedFunc(Definitions, func(a, b Definition) int { return urgency(b.Level) - urgency(a.Level) }) {
		t.Error("want the kinds in the order of their levels")
	}
	manual := read(t, repoRoot+"docs/reference/behavior.md")
	for _, k := range Definitions {
		_, row, _ := strings.Cut(manual, "\n| `"+k.Level+"` | ")
		row, _, _ = strings.Cut(row, "\n")
		if !strings.Contains(row, "`"+string(k.Kind)+"`") || strings.Contains(row, "**`"+string(k.Kind)+"`**") != k.FailsDoctor {
			t.Errorf("want %s in the row %s of the behavior reference, in bold only if it fails doctor", k.Kind, k.Level)
		}
	}
}

// An alert may be less severe than its problem, because it wakes somebody up. But no view may play down what has raised one.
func TestKindsMatchTheAlerts(t *testing.T) {
	var file struct {
		Groups []struct {
			Rules []struct {
				Alert  string
				Labels struct{ Severity string }
			}
		}
	}
	if err := yaml.Unmarshal([]byte(read(t, repoRoot+"deploy/monitoring/alerts.yaml")), &file); err != nil {
		t.Fatal(err)
	}
	needPrometheus := []string{"TidepoolDown", "TidepoolEvictsMuch", "TidepoolCorruptContent", "TidepoolLogLost"} // a dead server, and trends
	severities := map[string]string{}
	for _, group := range file.Groups {
		for _, rule := range group.Rules {
			severities[rule.Alert] = rule.Labels.Severity
			hasKind := slices.ContainsFunc(Definitions, func(k Definition) bool { return k.Alert == rule.Alert })
			if hasKind == slices.Contains(needPrometheus, rule.Alert) {
				t.Errorf("want %s either in Definitions or among the alerts that need Prometheus", rule.Alert)
			}
		}
	}
	for _, k := range Definitions {
		if severity, ok := severities[k.Alert]; k.Alert != "" && (!ok || urgency(severity) > urgency(k.Level)) {
			t.Errorf("%s: want an alert %s of at most the severity %s, got %q", k.Kind, k.Alert, k.Level, severity)
		}
	}
}

func TestOneProblemForEachCause(t *testing.T) {
	for name, c := range map[string]struct {
		facts string
		kinds []string
		text  string
	}{
		"none": {`{"waiting": [{"dry_run": true}], "recalls": [{"undone": true}],
			"outage": {"at_risk": [{"use": "regular", "reason": "pending"}, {"use": "occasional", "reason": "no room"}]}}`, nil, ""},
		"an outage": {`{"upstreams": [{"name": "a", "endpoints": [{"state": "down"}]}, {"name": "b", "endpoints": [{"state": "down"}]}],
			"checks": [{"name": "upstream a"}],
			"failures": [{"image": "a/x", "status": 502}, {"image": "b/y", "status": 502}, {"image": "c/z", "status": 502}]}`,
			[]string{"upstream-down", "requests-failed"}, "2 requests failed in the last 15 minutes, for a/x and b/y"},
		"a lost member": {`{"cluster": {"lost": [{"name": "c"}], "pushes": {"missing": [{"name": "c"}]}},
			"checks": [{"name": "pushed images", "state": "rejected", "isMild": true}]}`, []string{"member-lost"}, "rejected"},
		"a deleted image in use": {`{"vanished": {"images": [{"image": "a/x:1", "state": "kept"}]},
			"outage": {"at_risk": [{"image": "a/x:1", "use": "listed", "reason": "withdrawn upstream"}]}}`, []string{"last-copy-needed"}, ""},
		"a deleted CI tag":              {`{"vanished": {"images": [{"image": "a/x:1", "state": "evictable"}]}}`, nil, ""},
		"a message that quotes another": {`{"checks": [{"name": "disk", "state": "/mnt/disk is full: read-only"}]}`, []string{"disk-failed"}, ""},
		"rejected reloads": {`{"cluster": {"self": "a", "members": [{"name": "a", "state": "ready"}, {"name": "b", "state": "ready"}]},
			"rejections": {"a": "x", "b": "y"}, "checks": [{"name": "configuration", "isMild": true}]}`,
			[]string{"config-rejected"}, "b: y"},
		"problems of other members": {`{"cluster": {"self": "a"}, "upstreams": [{"name": "r", "endpoints": [{"state": "down"}]}],
			"reports": {"b": [{"kind": "upstream-down", "subject": "r"}], "c": [{"kind": "of-a-later-version"}]}}`,
			[]string{"upstream-down", "check-failed"}, "r is down, as seen by a and b"},
		"other members": {`{"cluster": {"self": "a", "members": [{"name": "b", "state": "ready", "offline": "all", "clock_ahead_seconds": -20}]}}`,
			[]string{"cluster-degraded", "member-state"}, "-20 s"},
		"an offline cluster": {`{"upstreams": [{"offline": true, "endpoints": [{"state": "offline"}]}], "cluster": {"self": "a", "members": [
			{"name": "a", "state": "ready", "offline": "all"}, {"name": "b", "state": "ready", "offline": "all"}]}}`, []string{"offline"}, "seen by a"},
		"a check with details": {`{"lost": [{"image": "a/x"}], "checks": [{"name": "lost images", "isMild": true}]}`, []string{"images-lost"}, "a/x"},
		"checks without a status": {`{"checks": [{"name": "lost images", "isMild": true}, {"name": "users and tokens", "isMild": true},
			{"name": "moved tags", "isMild": true}, {"name": "upstream a", "kind": "credentials-unavailable"},
			{"name": "upstream b", "state": "down"}, {"name": "pins", "isMild": true}]}`,
			[]string{"images-lost", "credentials-unavailable", "access-file-invalid", "tags-held-back", "check-warning"}, "upstream b and pins"},
		"a name stays text": {`{"cluster": {"lost": [{"name": "{a|b} %s; c"}]}}`, []string{"member-gone"}, "--lost '{a|b} %s; c'"},
	} {
		got := Problems(decode[Facts](t, c.facts))
		hasKinds := slices.EqualFunc(got, c.kinds, func(p Problem, kind string) bool { return p.Kind == kind })
		if got == nil || !hasKinds || !strings.Contains(fmt.Sprint(got), c.text) {
			t.Errorf("%s: want %v with %q, got %+v", name, c.kinds, c.text, got)
		}
	}
}
