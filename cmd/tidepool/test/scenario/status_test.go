package scenario

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/upstreams"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestStatusOfRunningServer checks that the status shows what has happened, and neither secrets nor data of clients.
func TestStatusOfRunningServer(t *testing.T) {
	bubble(t, "and started again", func(t *testing.T) {
		o := origintest.New()
		img := o.PutImage(repo, "latest", origintest.Spec{Layers: []origintest.Layer{{Size: 10_000}}})
		o.RateLimit(100, 6*time.Hour, "192.0.2.7")
		o.RequireBasic()
		o.Account("acme", "hunter2")
		secret := filepath.Join(t.TempDir(), "secret")
		if err := os.WriteFile(secret, []byte("hunter2"), 0o600); err != nil {
			t.Fatal(err)
		}
		w := inBubble(t, o, plan{
			registries: map[string]string{"docker.io": "http://hub.test", "quay.io": "http://nowhere.test"},
			file: "upstreams:\n  docker.io: {cleartext_login: true, credentials: [{username: acme, password_file: '" + secret +
				"'}]}\n  quay.io: {offline: true}\n",
		})
		w.pulls("latest", img)
		w.pulls("latest", img)
		time.Sleep(90 * time.Second)
		s := w.status(t)
		u := named(t, s, "docker.io")
		if s.Now.Sub(s.Started) != 90*time.Second || s.Hits.Memory+s.Hits.Disk < 3 || s.Hits.Upstream < 3 || s.Saved.Start.Pulls == 0 ||
			s.Saved.Start != s.Saved.Last || s.Saved.Ever != w.host.Metrics.Saved.Report().Upstreams[0].Total || s.Disk.Used < 10_000 || s.Disk.Budget != 2<<30 || *s.Disk.Entries < 3 || !*s.Disk.Scanned || s.Memory.Budget == 0 {
			t.Errorf("%+v", s)
		}
		if a := u.Endpoints[0].Accounts; len(a) != 1 || *a[0].Limit != 100 || *a[0].Remaining < 90 || *a[0].Remaining == 100 || a[0].Account != "acme" || a[0].Source != "192.0.2.7" {
			t.Errorf("%+v", a)
		}
		if u.Requests < 3 || u.Received < 10_000 || !u.Configured || !u.Endpoints[0].Up || !named(t, s, "quay.io").Offline {
			t.Errorf("%+v", s.Upstreams)
		}
		w.close()
		w.open()
		next := w.status(t)
		if a := named(t, next, "docker.io").Endpoints[0].Accounts; next.Saved.Start.Pulls != 0 || next.Saved.Ever != s.Saved.Ever ||
			len(a) != 1 || *a[0].Remaining != *u.Endpoints[0].Accounts[0].Remaining {
			t.Errorf("after a restart: %+v", next)
		}
	})
}

func (w *pool) status(t *testing.T) (s health.Status) {
	t.Helper()
	a := w.admin("/api/v1/status", "X-Forwarded-For", "192.0.2.1")
	a.is(t, 200)
	if err := json.Unmarshal(a.body, &s); err != nil || s.Schema != 1 {
		t.Errorf("%s, %v", a.body, err)
	}
	for _, word := range []string{"hunter2", "password", "pipe", "127.0.0.1", repo} {
		if strings.Contains(string(a.body), word) {
			t.Errorf("it tells of %q: %s", word, a.body)
		}
	}
	return s
}

func named(t *testing.T, s health.Status, name string) upstreams.UpstreamStatus {
	t.Helper()
	for _, u := range s.Upstreams {
		if u.Name == name {
			return u
		}
	}
	t.Fatalf("no upstream %s in %+v", name, s.Upstreams)
	return upstreams.UpstreamStatus{}
}

// statusDocument returns the status without checking what it reveals.
func (w *pool) statusDocument(t *testing.T) health.Status {
	t.Helper()
	a := w.admin("/api/v1/status")
	a.is(t, 200)
	return parseStatus(t, a.body)
}

// fullStatus returns the sample status of package server, which has a cluster and problems.
func fullStatus(t *testing.T) health.Status {
	t.Helper()
	doc, err := os.ReadFile("../../server/testdata/status.json")
	if err != nil {
		t.Fatal(err)
	}
	return parseStatus(t, doc)
}

func parseStatus(t *testing.T, doc []byte) (s health.Status) {
	t.Helper()
	if err := json.Unmarshal(doc, &s); err != nil {
		t.Fatalf("want a status, got %s: %v", doc, err)
	}
	return s
}
