package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"time"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
)

// wrkReport is a script that makes wrk print its totals in one line.
const wrkReport = `function done(summary)
  local e = summary.errors
  io.write(string.format("%d %d %d %d\n", summary.requests, summary.duration, summary.bytes,
    e.connect + e.read + e.write + e.status + e.timeout))
end
`

// underWrk requests one manifest with the load generator that most published figures use. All its connections come from one address.
var underWrk = load{
	key: "hits-wrk", name: "hot 1 KiB manifest by tag under wrk", needs: "wrk", setup: setup{aged: true},
	metrics: []metric{{name: "rate", unit: "requests/s"}, hitMetrics[1]},
	run: func(ctx context.Context, b *bench, s *server) ([]float64, error) {
		wrk, err := rig.Installed("wrk")
		if err != nil {
			return nil, err
		}
		script := filepath.Join(s.dir, "report.lua")
		if err := os.WriteFile(script, []byte(wrkReport), 0o600); err != nil {
			return nil, err
		}
		seconds := max(2, b.duration/time.Second) // its handshakes count as part of the run
		args := []string{"-t1", "-c", strconv.Itoa(hitClients), "-d", fmt.Sprintf("%ds", seconds), "-s", script}
		for name, values := range header(s.login) {
			args = append(args, "-H", name+": "+values[0])
		}
		used := cpuTime(s.pid())
		out, err := exec.CommandContext(ctx, wrk, append(args, s.url(b.manifestByName()))...).CombinedOutput()
		used = cpuTime(s.pid()) - used
		if err != nil {
			return nil, fmt.Errorf("wrk: %w: %s", err, lastLine(out))
		}
		requests, took, err := parseWrk(out)
		return []float64{requests / took.Seconds(), used.Seconds() / requests * 1e6}, err
	},
}

// parseWrk reads the line that wrkReport prints. wrk does not check lengths, so the average response must at least hold a manifest.
func parseWrk(out []byte) (requests float64, took time.Duration, err error) {
	var microseconds, bytes, failures float64
	if _, err := fmt.Sscan(lastLine(out), &requests, &microseconds, &bytes, &failures); err != nil {
		return 0, 0, fmt.Errorf("wrk printed %q, want four numbers", lastLine(out))
	}
	switch {
	case failures > 0:
		err = fmt.Errorf("%.0f of wrk's requests failed", failures)
	case requests == 0 || bytes/requests < manifestSize:
		err = errors.New("wrk did not receive whole manifests")
	}
	return requests, time.Duration(microseconds) * time.Microsecond, err
}
