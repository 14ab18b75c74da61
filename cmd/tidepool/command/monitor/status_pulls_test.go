package monitor

import (
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/shares"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/upstreams"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

func TestStatusShowsSpenders(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	var out strings.Builder
	err := screen(&out, health.Status{Now: now, Pulls: &shares.Pulls{
		Spenders: []upstream.Spender{
			{Registry: "docker.io", Client: "tidepool", Agent: "warm", Pulls: 40},
			{Registry: "docker.io", Client: "network:10.4.0.3", Agent: "skopeo/1.20\x1b[2J", Pulls: 30, Stopped: "why", Until: now.Add(time.Hour)},
		},
		HeldBackCount: 3,
		HeldBack:      []cache.HeldBackTag{{Image: "docker.io/acme/app:main", Since: now.Add(-time.Hour), Reason: "only the reserve is left"}},
	}}, false)
	for _, want := range []string{"stopped: why; until 2026-03-01T13:00:00Z", `upstreams.docker.io.shares: {who: "network:10.4.0.3", share: 10%}`,
		"docker.io/acme/app:main", "the older image: only the reserve is left", "and 2 more"} {
		if err != nil || !strings.Contains(out.String(), want) || strings.Contains(out.String(), "\x1b") {
			t.Errorf("%v; want %q and no escape in\n%s", err, want, &out)
		}
	}
}

func TestStatusShowsDeniedPulls(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	err := screen(&out, health.Status{
		Upstreams: []upstreams.UpstreamStatus{{Name: "docker.io", Denial: &upstreams.Denial{Reason: "none are left", Remedy: "log in"}}},
		Pulls:     &shares.Pulls{Spenders: []upstream.Spender{{Registry: "docker.io", Client: "network:10.1.0.1", Pulls: 100}}},
	}, false)
	for _, want := range []string{"PULLS ARE BEING DENIED", "none are left", "remedy: log in"} {
		if err != nil || !strings.Contains(out.String(), want) || strings.Contains(out.String(), "To limit a client") {
			t.Errorf("%v; want %q and no advice to limit the client in\n%s", err, want, &out)
		}
	}
}

func TestStatusDoesNotTellASoleClientToLimitItself(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	err := screen(&out, health.Status{Pulls: &shares.Pulls{Spenders: []upstream.Spender{
		{Registry: "docker.io", Client: "network:10.1.0.1", Agent: "docker/28", Pulls: 10},
		{Registry: "docker.io", Client: "network:10.1.0.1", Agent: "skopeo/1.20", Pulls: 1},
		{Registry: "quay.io", Client: "network:10.1.0.2", Pulls: 1},
	}}}, false)
	if err != nil || !strings.Contains(out.String(), "docker/28") || strings.Contains(out.String(), "To limit a client") {
		t.Errorf("%v; want the client without advice to limit it in\n%s", err, &out)
	}
}

func TestStatusShowsTheForecast(t *testing.T) {
	t.Parallel()
	s := everything(t)
	s.Upstreams[0].Endpoints[0].Accounts[0].Ends = s.Now.Add(87 * time.Minute)
	var out strings.Builder
	const want = "used up at 2026-03-01T13:27:00Z (in 1h27m) at the current rate"
	if err := screen(&out, s, false); err != nil || !strings.Contains(out.String(), want) {
		t.Errorf("%v; want %q in\n%s", err, want, &out)
	}
}
