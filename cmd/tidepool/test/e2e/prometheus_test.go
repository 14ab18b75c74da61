package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"
)

const monitoringDir = "../../../../deploy/monitoring/"

// prometheus is a running Prometheus with the shipped alert rules.
type prometheus struct{ addr string }

// startPrometheus scrapes some servers ten times a second.
func startPrometheus(t *testing.T, servers []*tidepool) prometheus {
	t.Helper()
	rules, err := filepath.Abs(monitoringDir + "alerts.yaml")
	must(t, err)
	var targets []string
	for _, p := range servers {
		targets = append(targets, strconv.Quote(p.admin))
	}
	dir := t.TempDir()
	config := filepath.Join(dir, "prometheus.yml")
	must(t, os.WriteFile(config, fmt.Appendf(nil, `global: {scrape_interval: 100ms, evaluation_interval: 1s}
rule_files: [%q]
scrape_configs: [{job_name: tidepool, static_configs: [{targets: [%s]}]}]
`, rules, strings.Join(targets, ", ")), 0o600))
	m := prometheus{address(t)}
	process := start(t, nil, "prometheus", "--config.file", config, "--storage.tsdb.path", filepath.Join(dir, "data"), "--web.listen-address", m.addr)
	process.await(t, "Prometheus is ready", func() bool { return answers("http://" + m.addr + "/-/ready") })
	return m
}

// call returns the data of a successful response of the HTTP API.
func (m prometheus) call(t *testing.T, path string, parameters url.Values, data any) {
	t.Helper()
	res, err := http.Get("http://" + m.addr + "/api/v1/" + path + "?" + parameters.Encode())
	must(t, err)
	defer res.Body.Close()
	doc := struct {
		Error string
		Data  any
	}{Data: data}
	must(t, json.NewDecoder(res.Body).Decode(&doc))
	if doc.Error != "" {
		t.Fatalf("%s %v: %s", path, parameters, doc.Error)
	}
}

// promSample is one series of a query's result.
type promSample struct {
	labels map[string]string
	value  float64
}

func (m prometheus) query(t *testing.T, expr string, at time.Time) (all []promSample) {
	t.Helper()
	var data struct {
		Result []struct {
			Metric map[string]string
			Value  [2]any
		}
	}
	m.call(t, "query", url.Values{"query": {expr}, "time": {at.Format(time.RFC3339Nano)}}, &data)
	for _, r := range data.Result {
		value, err := strconv.ParseFloat(fmt.Sprint(r.Value[1]), 64)
		must(t, err)
		all = append(all, promSample{r.Metric, value})
	}
	return all
}

// awaitScrape waits for a successful scrape of each server that began after this call.
func (m prometheus) awaitScrape(t *testing.T, servers ...*tidepool) {
	t.Helper()
	since := time.Now()
	for _, p := range servers {
		expr := fmt.Sprintf(`timestamp(tidepool_build_info{instance=%q}) > %.3f`, p.admin, float64(since.UnixMilli()+1)/1000)
		eventually(t, "Prometheus has scraped "+p.admin, func() bool { return len(m.query(t, expr, time.Now())) > 0 })
	}
}

// checkRules waits until every rule has been evaluated, and fails on any error.
func (m prometheus) checkRules(t *testing.T) {
	t.Helper()
	eventually(t, "Prometheus has evaluated all rules", func() bool {
		var data struct {
			Groups []struct {
				Rules []struct{ Name, Health, LastError string }
			}
		}
		m.call(t, "rules", nil, &data)
		for _, group := range data.Groups {
			for _, rule := range group.Rules {
				if rule.LastError != "" {
					t.Fatalf("%s: %s", rule.Name, rule.LastError)
				}
				if rule.Health != "ok" {
					return false
				}
			}
		}
		return len(data.Groups) > 0
	})
}
