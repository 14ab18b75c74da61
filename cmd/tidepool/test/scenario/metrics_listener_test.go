package scenario

import (
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const metricsAddr = "127.0.0.1:5002"

// TestMetricsListener checks that the listener for monitoring serves its four paths and nothing that operators may do,
// also without an admin listener and while the server stops.
func TestMetricsListener(t *testing.T) {
	for _, admin := range []string{"127.0.0.1:5001", "off"} {
		bubble(t, "admin "+admin, func(t *testing.T) {
			w := inBubble(t, origintest.New(), plan{flags: map[string][]string{
				"admin": {admin}, "metrics": {metricsAddr}, "shutdown-delay": {"10s"}}})
			if w.MetricsAddr.String() != metricsAddr || (w.AdminAddr == nil) != (admin == "off") {
				t.Errorf("monitoring at %v, operators at %v", w.MetricsAddr, w.AdminAddr)
			}
			checkMonitoring(w, http.StatusOK)
			stopped := make(chan struct{})
			go func() { defer close(stopped); w.close() }()
			synctest.Wait()
			checkMonitoring(w, http.StatusServiceUnavailable)
			w.client.CloseIdleConnections()
			<-stopped
			if a := w.get("http://" + metricsAddr + "/livez"); a.err == nil {
				t.Errorf("it still answers: %v", a)
			}
		})
	}
}

// checkMonitoring checks what the listener for monitoring answers when /readyz has a status.
func checkMonitoring(w *pool, ready int) {
	w.t.Helper()
	for _, c := range []struct {
		method, path string
		status       int
	}{
		{"GET", "/metrics", 200},
		{"HEAD", "/metrics", 200},
		{"GET", "/livez", 200},
		{"GET", "/readyz", ready},
		{"GET", "/healthz", 200},
		{"GET", "/healthz?verbose", 200},
		{"POST", "/metrics", 405},
		{"PUT", "/readyz", 405},
		{"DELETE", "/healthz", 405},
		{"GET", "/", 404},
		{"GET", "/metrics/", 404},
		{"GET", "/v2/", 404},
		{"GET", "/debug/pprof/", 404},
		{"GET", "/api/openapi.yaml", 404},
		{"GET", "/api/v1/status", 404},
		{"GET", "/api/v1/status/buildinfo", 404},
		{"GET", "/api/v1/saved", 404},
		{"GET", "/api/v1/pins", 404},
		{"GET", "/api/v1/ring", 404},
		{"GET", "/api/v1/history", 404},
		{"GET", "/api/v1/offline", 404},
		{"PUT", "/api/v1/offline", 404},
		{"PUT", "/api/v1/offline/docker.io", 404},
		{"POST", "/api/v1/warm", 404},
		{"POST", "/api/v1/unpin", 404},
		{"POST", "/api/v1/purge", 404},
	} {
		if a := w.do(c.method, "http://"+metricsAddr+c.path, "Content-Type", "application/json"); a.status != c.status || a.err != nil {
			w.t.Errorf("%s %s: %v, want %d", c.method, c.path, a, c.status)
		}
	}
}

// TestStuckMonitorDelaysNoStop checks that a client of the monitoring listener that does not finish its request is
// disconnected when the server stops, and that this is no error.
func TestStuckMonitorDelaysNoStop(t *testing.T) {
	bubble(t, "half a request", func(t *testing.T) {
		w := inBubble(t, origintest.New(), plan{flags: map[string][]string{"metrics": {metricsAddr}}})
		c, err := w.plan.net.DialContext(t.Context(), "tcp", metricsAddr)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if _, err := c.Write([]byte("GET /metrics HTTP/1.1\r\n")); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		began := time.Now()
		w.close()
		if took := time.Since(began); took > 2*time.Second {
			t.Errorf("the stop took %v", took)
		}
	})
}

// TestCountersOfAlertsBeginAtZero checks that the counters of alerts exist before the first event: increase() does not see the first
// value of a series.
func TestCountersOfAlertsBeginAtZero(t *testing.T) {
	bubble(t, "start", func(t *testing.T) {
		o := origintest.New()
		o.When().Status(http.StatusTooManyRequests)
		w := inBubble(t, o, plan{file: "hold: 0s\n"})
		alerts, err := os.ReadFile("../../../../deploy/monitoring/alerts.yaml")
		if err != nil {
			t.Fatal(err)
		}
		series := func() map[string]bool {
			all := map[string]bool{}
			for _, counter := range regexp.MustCompile(`(?m)^tidepool_\w+_total(\{.*\})? `).FindAllString(string(w.admin("/metrics").body), -1) {
				all[counter] = true
			}
			return all
		}
		before := series()
		for agent, status := range map[string]int{"docker/27.0": 403, "containerd/v2.1": 403, "curl/8": 429} {
			w.get(manifestPath("latest"), "User-Agent", agent).is(t, status)
		}
		for counter := range series() {
			if name, _, _ := strings.Cut(counter, "{"); !before[counter] && strings.Contains(string(alerts), name) {
				t.Errorf("%s did not exist before the first refusal", counter)
			}
		}
	})
}
