package metrics_test

import (
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/tidepool-oci/tidepool/metrics"
)

// at is a clock that a test sets.
type at struct{ time.Time }

func (a *at) now() time.Time { return a.Time }

func newSaved(t *testing.T, written []byte, clock *at) *metrics.Saved {
	t.Helper()
	s, err := metrics.NewSaved(written, clock.now)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// TestSaved checks the sums by upstream, repository and network, in total and for thirty days, also after a restart.
func TestSaved(t *testing.T) {
	clock := &at{time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)}
	s := newSaved(t, nil, clock)
	for range 100 { // days
		s.Add("docker.io", "library/alpine", "10.1.2.0/24", metrics.Sum{Pulls: 1, Bytes: 1000})
		s.Add("ghcr.io", "org/app", "10.1.2.0/24", metrics.Sum{Bytes: 7})
		clock.Time = clock.Add(24 * time.Hour)
	}
	clock.Time = clock.Add(-24 * time.Hour)
	written := s.Written()
	if s.Written() != nil {
		t.Error("written down twice")
	}
	s = newSaved(t, written, clock)
	r := s.Report()
	want := []metrics.SavedRow{
		{Name: "docker.io", Total: metrics.Sum{Pulls: 100, Bytes: 100_000}, Last: metrics.Sum{Pulls: 30, Bytes: 30_000}},
		{Name: "ghcr.io", Total: metrics.Sum{Bytes: 700}, Last: metrics.Sum{Bytes: 210}},
	}
	if !reflect.DeepEqual(r.Upstreams, want) || !r.Since.Equal(time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)) {
		t.Errorf("since %v: %+v", r.Since, r.Upstreams)
	}
	if len(r.Repositories) != 2 || r.Repositories[0].Name != "docker.io/library/alpine" {
		t.Errorf("%+v", r.Repositories)
	}
	if len(r.Clients) != 1 || r.Clients[0].Total != (metrics.Sum{Pulls: 100, Bytes: 100_700}) {
		t.Errorf("%+v", r.Clients)
	}
	if problems, err := testutil.GatherAndLint(gatherer(s)); err != nil || len(problems) > 0 {
		t.Errorf("%v, %v", problems, err)
	}
}

func TestTrafficCountsServedAndDownloadedBytes(t *testing.T) {
	clock := &at{time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)}
	s := newSaved(t, nil, clock)
	s.Count("docker.io", "cold", "10.1.0.1", metrics.Count{Sent: 20})
	s.Count("docker.io", "warm", "10.2.0.1", metrics.Count{Sent: 3})
	s.Count("docker.io", "warm", "10.2.0.1", metrics.Count{Sent: 6, Saved: metrics.Sum{Bytes: 6}})
	got := newSaved(t, s.Written(), clock).Traffic(1)
	got.Add(metrics.Traffic{Repositories: []metrics.TrafficRow{{Name: "from 1.2", Saved: metrics.Sum{Bytes: 1}}}})
	want := []metrics.TrafficRow{
		{Name: "docker.io/warm", Saved: metrics.Sum{Bytes: 6}, Served: 9, Downloaded: 3},
		{Name: "from 1.2", Saved: metrics.Sum{Bytes: 1}, Served: 1},
		{Name: "docker.io/cold", Served: 20, Downloaded: 20},
	}
	if !reflect.DeepEqual(got.Repositories, want) || got.Sum.Served != 29 || got.Sum.Downloaded != 23 {
		t.Errorf("got %+v and the sum %+v, want %+v and 29 bytes served, of which 23 were downloaded", got.Repositories, got.Sum, want)
	}
}

func gatherer(c prometheus.Collector) prometheus.Gatherer {
	r := prometheus.NewRegistry()
	r.MustRegister(c)
	return r
}

// TestSavedIsBounded checks that the number of repositories is limited, because clients choose their names.
func TestSavedIsBounded(t *testing.T) {
	s := newSaved(t, nil, &at{time.Now()})
	for i := range 5000 {
		s.Add("docker.io", fmt.Sprint("library/", i), fmt.Sprint("10.", i, ".0.0/24"), metrics.Sum{Pulls: 1})
	}
	r := s.Report()
	if n := len(r.Repositories); n != 1001 || r.Repositories[0] != (metrics.SavedRow{Name: "other", Total: metrics.Sum{Pulls: 4000}, Last: metrics.Sum{Pulls: 4000}}) {
		t.Errorf("%d rows, the first is %+v", n, r.Repositories[0])
	}
}

// TestSavedFromAnything checks that invalid saved data is refused, and that counting then starts anew.
func TestSavedFromAnything(t *testing.T) {
	for _, written := range []string{"{", "[]", `{"schema":2}`, `{"schema":1,"upstreams":7}`, "\x00"} {
		s, err := metrics.NewSaved([]byte(written), time.Now)
		if err == nil {
			t.Errorf("%q is taken", written)
		}
		s.Add("docker.io", "library/a", "10.0.0.0/24", metrics.Sum{Pulls: 1})
		if r := s.Report(); len(r.Upstreams) != 1 || r.Upstreams[0].Total.Pulls != 1 {
			t.Errorf("%q: %+v", written, r)
		}
	}
	s := newSaved(t, []byte(`{"schema":1,"clients":{"x":null}}`), &at{time.Now()})
	s.Add("docker.io", "library/a", "x", metrics.Sum{Pulls: 1})
}

// TestDays checks the sums by day, also after a restart, and that a state of an earlier version has them.
func TestDays(t *testing.T) {
	clock := &at{time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)}
	s := newSaved(t, nil, clock)
	for range 40 {
		clock.Time = clock.AddDate(0, 0, 1)
		s.Count("docker.io", "a", "10.0.0.7", metrics.Count{Sent: 40, Spent: 1})
		s.Count("docker.io", "a", "10.0.0.8", metrics.Count{Sent: 60, Saved: metrics.Sum{Pulls: 1, Bytes: 60}})
	}
	again := newSaved(t, s.Written(), clock)
	if r := again.Report(); r.Upstreams[0].Spent != 30 || r.Repositories[0].Spent != 30 || r.Clients[0].Spent != 30 {
		t.Errorf("%+v", r)
	}
	days := again.Days()
	if len(days) != 30 || days[29] != (metrics.Day{Day: "2026-04-10", Sent: 100, Saved: metrics.Sum{Pulls: 1, Bytes: 60}}) || days[0].Day != "2026-03-12" || days[0].Sent != 100 {
		t.Errorf("%+v", days)
	}
	old := `{"schema":1,"upstreams":{"docker.io":{"pulls":1,"bytes":7,"days":{"2026-04-10":{"pulls":1,"bytes":7}}}}}`
	if last := newSaved(t, []byte(old), clock).Days()[29]; last.Sent != 7 || last.Saved.Bytes != 7 {
		t.Errorf("%+v", last)
	}
}

// TestNetwork checks under which network a client's address is counted.
func TestNetwork(t *testing.T) {
	for client, want := range map[string]string{"10.1.2.3": "10.1.2.0/24", "::ffff:10.1.2.3": "10.1.2.0/24", "": "unknown",
		"2001:db8:1:2:3:4:5:6": "2001:db8:1:2::/64", "fe80::1%eth0": "fe80::/64", "pipe": "unknown", "10.1.2.0/24": "10.1.2.0/24"} {
		if got := metrics.Network(client); got != want {
			t.Errorf("%q is counted in %q, want %q", client, got, want)
		}
	}
}
