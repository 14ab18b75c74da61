package scenario

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	testenv "github.com/tidepool-oci/tidepool/cmd/tidepool/internal/test/env"
)

// scrapes holds the samples of each series, taken every scrapeInterval.
type scrapes struct {
	series map[string][]string
	count  int
}

const scrapeInterval = 5 * time.Minute

func (s *scrapes) take(w *pool) {
	for line := range strings.Lines(string(w.admin("/metrics").body)) {
		at := strings.LastIndexByte(line, ' ')
		if strings.HasPrefix(line, "tidepool_") && !strings.Contains(line, "_bucket{") {
			name := line[:at]
			for len(s.series[name]) < s.count {
				s.series[name] = append(s.series[name], "_")
			}
			s.series[name] = append(s.series[name], strings.TrimSpace(line[at:]))
		}
	}
	s.count++
}

// haveFired has promtool evaluate the shipped rules, and checks which alerts fired at any time.
func (s *scrapes) haveFired(t *testing.T, want ...string) {
	t.Helper()
	promtool, err := exec.LookPath("promtool")
	if err != nil {
		testenv.Lacks(t, "promtool is not installed (Debian: prometheus)")
	}
	rules, err := filepath.Abs("../../../../../deploy/monitoring/alerts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	text := fmt.Appendf(nil, "rule_files: [%q]\nevaluation_interval: 5m\ntests:\n- interval: 5m\n  input_series:\n", rules)
	for name, values := range s.series {
		text = fmt.Appendf(text, "  - {series: %q, values: %q}\n", name, strings.Join(values, " "))
	}
	text = fmt.Appendf(text, "  promql_expr_test:\n  - eval_time: %dm\n    expr: %q\n    exp_samples:\n", 5*(s.count-1),
		`max by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2d]))`)
	for _, alert := range want {
		text = fmt.Appendf(text, "    - {labels: '{alertname=%q}', value: 1}\n", alert)
	}
	file := filepath.Join(t.TempDir(), "cases.yaml")
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command(promtool, "test", "rules", file).CombinedOutput(); err != nil {
		t.Errorf("want the alerts %q: %v\n%s", want, err, out)
	}
}

func TestAlertsOnAFullCache(t *testing.T) {
	testenv.Extended(t)
	const samples = int(8 * time.Hour / scrapeInterval)
	healthy := scrapes{series: map[string][]string{}}
	onFullCache(t, "healthy", "admit: {rules: [{on: 'docker.io/library/**', age: 3d}]}", func(t *testing.T, c fullCache) {
		c.keepListed(c.Publish("team/app", 10, 2)...)
		versions := c.Publish(repo, 2, 1)
		c.useRegularly(versions[0])
		time.Sleep(3 * day)
		c.Origin.Tag(repo, versions[0].Tag, versions[1].Top.Digest) // its update waits in quarantine
		for range samples {
			c.Pull(versions[0])
			builds := c.Publish("team/ci", 3, 2)
			c.Pull(builds...)
			c.Origin.Untag(builds[0].Repo, builds[0].Tag)
			time.Sleep(scrapeInterval)
			c.TryPull(builds[0])
			healthy.take(c.pool)
		}
		if s := c.store.Stats(); s.HeldTags == 0 || len(c.vanished()) == 0 {
			t.Errorf("want a quarantined update and deleted builds, got %d and %d", s.HeldTags, len(c.vanished()))
		}
	})
	healthy.haveFired(t)

	small := scrapes{series: map[string][]string{}}
	onFullCache(t, "too small", "", func(t *testing.T, c fullCache) {
		c.keepListed(c.Publish("team/app", 10, 10)...)
		jobs := c.Publish("team/jobs", 8, 10)
		for i := range samples {
			c.Pull(jobs[i%len(jobs)])
			time.Sleep(scrapeInterval)
			small.take(c.pool)
		}
	})
	small.haveFired(t, "TidepoolEvictsMuch", "TidepoolImagesAtRisk")
}
