package server

import (
	"bytes"
	"encoding/json"
	"flag"
	"os"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/logins"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/members"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/reports"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/upstreams"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/metrics"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

var update = flag.Bool("update", false, "write testdata/status.json")

// everything is a sample status with the most common sections.
func everything() health.Status {
	now := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	entries, scanned, pinned := 1234, true, int64(5<<30)
	s := health.Status{
		Schema: 1, Version: "1.2.3", Revision: "abc", Go: "go1", Now: now, Started: now.Add(-50 * time.Hour),
		Hits: metrics.Hits{Memory: 6000, Disk: 3000, Flight: 500, Peer: 200, Upstream: 300},
		Saved: reports.SavedStatus{
			Start: metrics.Sum{Pulls: 10, Bytes: 20 << 20}, Last: metrics.Sum{Pulls: 300, Bytes: 7 << 30}, Ever: metrics.Sum{Pulls: 40_000, Bytes: 1 << 40},
			Since: now.AddDate(0, -2, 0),
		},
		Downloads: 2,
		Deltas:    &metrics.Deltas{Applied: 12, Failed: 1, Received: 30 << 20, Saved: 700 << 20, Made: 3, Sent: 9 << 20},
		Cluster: &members.ClusterStatus{Self: "a", Ring: 7, Asked: 1000, Silent: 3, Held: 20, Hub: 300, Trouble: "members are reached by TCP but not by UDP", Copies: members.CopiesStatus{Replicas: 2, Given: 40, Bytes: 5 << 30, Failed: 1, Hot: 6 << 20}, Members: []members.MemberStatus{
			{Name: "a", Addr: "10.0.0.1:7947", State: "ready", Zone: "north", Weight: 1, Share: 0.51, Version: "1.2.0", Busy: new(int64(3)), Disk: 30 << 30, Budget: 40 << 30},
			{Name: "b", Addr: "10.0.0.2:7947", State: "draining", Weight: 1, Share: 0.49, Version: "1.2.1", Offline: "ghcr.io"},
		}, Lost: []members.LostStatus{{Name: "c", Since: now.Add(-5 * time.Minute)}},
			Pushes: &members.PushStatus{Replicas: 2, Least: 1, Refused: "members of the cluster are missing that may know more of what was pushed: c",
				Missing:   []members.MissingMember{{Name: "c", Since: now.Add(-5 * time.Minute), Until: now.Add(5 * time.Minute), Replaced: true}},
				Conflicts: []members.Conflict{{Tag: "apps.corp/app:1", Kept: "sha256:4bcf", Other: "sha256:7ce0", At: now.Add(-time.Hour)}}},
			Rollouts: []members.RolloutStatus{{Repo: "docker.io/library/app", Digest: "sha256:4bcff63911fcb4448bd4fdacec207030997caf25e9bea4045fa6c8c44de311d1", Size: 300 << 20, Complete: 30, Receiving: 10}}},
		Logins: &logins.LoginStatus{
			Faults: []logins.LoginFault{{Key: "htpasswd", Lines: 1, Names: []string{"bob"}, Message: `/etc/tidepool/users has a faulty line, which grants nothing: line 3: the password of "bob" has a damaged hash`}},
			Ending: []logins.LoginEnd{{Kind: "certificate", Name: "access.tls_cert registry.corp", Until: now.Add(-time.Hour)}, {Kind: "token", Name: "ci", Until: now.Add(50 * time.Hour)}},
		},
		Disk:   health.TierStatus{Used: 30 << 30, Budget: 40 << 30, Entries: &entries, Scanned: &scanned, Pinned: &pinned, Error: "read-only file system"},
		Memory: health.TierStatus{Used: 32 << 20, Budget: 64 << 20},
	}
	for _, u := range []upstream.Stats{{
		Registry: "docker.io", Requests: 4321, Failures: 5, LimitedPulls: 6, LimitedRequests: 7, Unasked: 8, Bytes: 3 << 30, Fetches: 2,
		Refused: []string{`"robot"`},
		Endpoints: []upstream.EndpointStats{
			{URL: "https://a.test", Up: true, Circuit: "closed", Quiet: now.Add(time.Minute), Pace: upstream.Pace{Requests: 90, Window: time.Minute},
				Accounts: []upstream.AccountStats{
					{Account: "acme", Source: "192.0.2.7", Limit: 200, Remaining: 76},
					{Limit: -1, Remaining: -1, Source: "192.0.2.7", Blocked: now.Add(5*time.Hour + 3*time.Minute)},
				}},
			{URL: "https://b.test", Circuit: "open", Until: now.Add(12 * time.Second), Error: "connection \x1b[2Jrefused"},
		},
	}, {
		Registry: "ghcr.io", Offline: true, Endpoints: []upstream.EndpointStats{{URL: "https://ghcr.io", Up: true, Circuit: "closed"}},
	}} {
		s.Upstreams = append(s.Upstreams, upstreams.StatusOf(u, u.Registry == "docker.io"))
	}
	s.Problems = health.Problems(health.Facts{Status: s, Checks: []health.FailedCheck{{Name: "disk", State: s.Disk.Error}}})
	return s
}

// TestStatusDocument checks that the JSON document of the status has the fields that programs use.
func TestStatusDocument(t *testing.T) {
	var doc bytes.Buffer
	e := json.NewEncoder(&doc)
	e.SetIndent("", "  ")
	if err := e.Encode(everything()); err != nil {
		t.Fatal(err)
	}
	const path = "testdata/status.json"
	if *update {
		if err := os.WriteFile(path, doc.Bytes(), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if want, err := os.ReadFile(path); err != nil || !bytes.Equal(doc.Bytes(), want) {
		t.Errorf("%s is out of date: run bash .ci/run generate (%v). It should be:\n%s", path, err, &doc)
	}
}
