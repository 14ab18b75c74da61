package monitor

import (
	"encoding/json"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/shares"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// sampleStatus has the values of the manual's samples.
const sampleStatus = `{
	"vanished": {"count": 2, "images": [
		{"image": "docker.io/bitnami/redis:7.2", "since": "2027-01-04T00:00:00Z", "last_pull": "2027-01-02T17:41:00Z", "login": "ci",
			"client": "10.1.4.17", "state": "kept", "until": "2027-02-03T00:00:00Z"},
		{"image": "docker.io/acme/tool:1", "since": "2027-01-03T00:00:00Z", "last_pull": "2026-12-20T08:02:00Z", "client": "10.1.9.3", "served": true}]},
	"outage": {"in_use": 193, "safe": 187, "important": 42, "important_at_risk": {"no room": 1}, "at_risk": [
		{"image": "docker.io/acme/model:3", "reason": "no room", "advice": "raise disk, or unpin or purge other images"},
		{"image": "ghcr.io/acme/notebook:1.4", "reason": "lazy loading", "advice": "run tidepool pin if it has to start without its registry"}]},
	"hits": {"peer": 0, "upstream": 500},
	"cluster": null
}`

func TestManualShowsHowStatusOpens(t *testing.T) {
	opening, _, _ := strings.Cut(onTerminal(t, troubled(t), 80), "\n\n")
	if page, err := os.ReadFile("../../../../docs/monitoring.md"); err != nil || !strings.Contains(string(page), opening) {
		t.Errorf("%v; want monitoring.md to show\n%s", err, opening)
	}
}

func TestManualShowsWhatStatusPrints(t *testing.T) {
	s := everything(t)
	s.Upstreams[0].Endpoints = s.Upstreams[0].Endpoints[:1]
	s.Pulls = &shares.Pulls{Spenders: []upstream.Spender{
		{Registry: "docker.io", Client: "network:10.4.0.3", Agent: "skopeo/1.20.0", Pulls: 30, Until: s.Now.Add(time.Hour),
			Stopped: "copying tools, scanners and bots leave the rest to other clients"},
		{Registry: "docker.io", Client: "tidepool", Agent: "warm", Pulls: 12},
		{Registry: "docker.io", Client: "token:ci", Agent: "containerd/v2.1.4", Pulls: 9},
	}}
	if err := json.Unmarshal([]byte(sampleStatus), &s); err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	if err := screen(&out, s, false); err != nil {
		t.Fatal(err)
	}
	words := func(text string) string { return strings.Join(strings.Fields(strings.TrimSuffix(text, "…\n")), " ") }
	table := regexp.MustCompile("(?m)\n\n```\n([^`]*^[A-Z]+[A-Z ]*  [A-Z ]+\n[^`]*)```")
	for _, page := range []string{"monitoring.md", "outage.md", "rate-limits.md", "cache.md"} {
		text, err := os.ReadFile("../../../../docs/" + page)
		sample := table.FindSubmatch(text)
		if sample == nil {
			t.Fatalf("%s: want a sample of tidepool status (%v)", page, err)
		}
		for line := range strings.Lines(string(sample[1])) {
			if !strings.Contains(words(out.String()), words(line)) {
				t.Errorf("%s shows %q, but status prints:\n%s", page, line, &out)
			}
		}
	}
}
