package monitor

import (
	"encoding/json"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/upstreams"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
)

func onTerminal(t *testing.T, o overview, width int) string {
	t.Helper()
	var out strings.Builder
	if err := o.write(cli.Terminal{Writer: &out, Width: width}, false); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

// troubled returns an overview with every kind of table.
func troubled(t *testing.T) overview {
	s := everything(t)
	cluster := s.Cluster
	beforeNow := strings.NewReplacer("2026-12", "2026-01", "2027-01", "2026-02", "2027-02", "2026-03")
	if err := json.Unmarshal([]byte(beforeNow.Replace(sampleStatus)), &s); err != nil {
		t.Fatal(err)
	}
	s.Cluster = cluster
	s.Problems = health.Problems(health.Facts{Status: s, Checks: []health.FailedCheck{
		{Name: "disk", State: "read-only file system"},
		{Name: "upstream docker.io", State: "https://b.test is down: connection \x1b[2Jrefused; next retry at 2026-03-01T12:00:12Z", IsMild: true},
	}})
	return overview{Status: s}
}

func TestStatusOnATerminal(t *testing.T) {
	const path = "testdata/status_terminal.txt"
	got := onTerminal(t, troubled(t), 80)
	if *update {
		if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if want, err := os.ReadFile(path); err != nil || got != string(want) {
		t.Errorf("%s is out of date: run bash .ci/run generate (%v). It should be:\n%s", path, err, got)
	}
}

func TestStatusFitsEveryTerminal(t *testing.T) {
	exact := regexp.MustCompile(`\d\d:\d\d|[0-9a-f]{13}|\x1b`)
	for width := 72; width <= 200; width++ {
		text := onTerminal(t, troubled(t), width)
		if !regexp.MustCompile(`^Health .*\nHit rate .*\nOutage .*\n\nNeeds attention\n(?s:.*)\nDetails\n`).MatchString(text) {
			t.Fatalf("%d columns: want three lines, what needs attention and the details, in\n%s", width, text)
		}
		for line := range strings.SplitSeq(text, "\n") {
			if utf8.RuneCountInString(line) > width || exact.MatchString(line) {
				t.Fatalf("%d columns: want no long line, clock time, full digest or escape code, got %q", width, line)
			}
		}
	}
}

func TestPauseOfAnUpstreamReadsAsASentence(t *testing.T) {
	now := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	for left, want := range map[time.Duration]string{
		12 * time.Second:       "refused. Requests are paused for 12s; the first pull after that tries again",
		500 * time.Millisecond: "refused. The next pull tries again",
	} {
		endpoint := upstreams.EndpointStatus{State: upstreams.StateDown, Error: "refused", Until: now.Add(left)}
		s := health.Status{Now: now, Upstreams: []upstreams.UpstreamStatus{{Name: "docker.io", Endpoints: []upstreams.EndpointStatus{endpoint}}}}
		details := health.Problems(health.Facts{Status: s})[0].Details
		if got := (cli.Terminal{Now: now}).Brief(strings.Join(details, "; ")); !strings.HasSuffix(got, want) {
			t.Errorf("with %v left: got %q, want %q", left, got, want)
		}
	}
}
