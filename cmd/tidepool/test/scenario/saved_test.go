package scenario

import (
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/metrics"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestSavings checks that a pull without an upstream request is counted with its bytes, also over a restart.
func TestSavings(t *testing.T) {
	bubble(t, "two pulls", func(t *testing.T) {
		o := origintest.New()
		img := o.PutImage(repo, "latest", origintest.Spec{Layers: []origintest.Layer{{Size: 10_000}}})
		w := inBubble(t, o)
		pull := func() (sent int64) {
			w.get(manifestPath("latest")).brings(t, img.Top.Content)
			for _, item := range img.Blobs {
				w.get(blobPath(item.Digest)).brings(t, item.Content)
				sent += item.Content.Size()
			}
			return sent + img.Top.Content.Size()
		}
		pull()
		if r := w.host.Metrics.Saved.Report(); len(r.Upstreams) != 1 || r.Upstreams[0] != (metrics.SavedRow{Name: "docker.io", Spent: 1}) {
			t.Errorf("the first pull saved %+v", r.Upstreams)
		}
		sent := pull()
		w.get("/v2/library/none/manifests/latest")
		want := metrics.SavedRow{Name: "docker.io", Total: metrics.Sum{Pulls: 1, Bytes: uint64(sent)}, Spent: 1}
		want.Last = want.Total
		if got := w.host.Metrics.Saved.Report().Upstreams; len(got) != 1 || got[0] != want {
			t.Errorf("the second pull saved %+v, want %+v", got, want)
		}
		w.close()
		w.open()
		if got := w.host.Metrics.Saved.Report().Upstreams; len(got) != 1 || got[0] != want {
			t.Errorf("after a restart: %+v", got)
		}
		a := w.do("GET", "http://"+w.AdminAddr.String()+"/api/v1/saved")
		var report metrics.SavedReport
		if err := json.Unmarshal(a.body, &report); err != nil || report.Schema != 1 || len(report.Repositories) != 1 ||
			report.Repositories[0].Name != "docker.io/"+repo || len(report.Clients) != 1 {
			t.Errorf("%s, %v", a.body, err)
		}
	})
}

// TestPushedContentIsServedButNotSaved also checks the opposite: a cached image beside an imported one is still saved.
func TestPushedContentIsServedButNotSaved(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		cached := o.PutImage(repo, "cached", origintest.Spec{})
		w := inBubble(t, o, plan{file: "access: {open: true}\nupstreams: {apps.corp: {type: hosted}}"})
		w.get(manifestPath("cached")).brings(t, cached.Top.Content)
		w.registries().SetOffline("", true) // so that it takes an import
		pushed := 0
		for _, name := range []string{"apps.corp/app", "docker.io/" + repo} {
			manifest := w.image(name, "own", "layer")
			w.has(name+"/manifests/own", manifest)
			w.has(name+"/blobs/"+content.Sum([]byte("layer")).String(), []byte("layer"))
			w.get("/v2/"+name+"/tags/list").is(t, http.StatusOK)
			pushed += len(manifest) + len("layer")
		}
		w.head(manifestPath("cached")).is(t, http.StatusOK)
		w.get(manifestPath("cached")).brings(t, cached.Top.Content)
		synctest.Wait()
		size := uint64(cached.Top.Size)
		want := metrics.TrafficRow{Saved: metrics.Sum{Pulls: 1, Bytes: size}, Spent: 1, Downloaded: size, Pushed: uint64(pushed)}
		want.Served = 2*size + want.Pushed
		if got := w.host.Metrics.Saved.Traffic(1).Sum; got != want {
			t.Errorf("the report has %+v, want %+v", got, want)
		}
		hits, sums := docOf[struct{ Hits metrics.Hits }](t, w, "/api/v1/status").Hits, trafficOf(t, w, "hour")
		if hits != (metrics.Hits{Memory: 1, Upstream: 1}) || sums.Hits != 1 || sums.Misses != 1 {
			t.Errorf("the status has %+v and the history %+v, want one hit and one miss", hits, sums)
		}
	})
}

// TestDamagedStateFiles checks that no state file of an earlier process prevents a start, and that a crash loses only
// the latest counts.
func TestDamagedStateFiles(t *testing.T) {
	bubble(t, "written down as it changes", func(t *testing.T) {
		o := origintest.New()
		img := o.PutImage(repo, "latest", origintest.Spec{})
		w := inBubble(t, o)
		w.pulls("latest", img)
		w.pulls("latest", img)
		time.Sleep(defaultTiming.StateEvery + time.Second)
		if b, err := os.ReadFile(filepath.Join(w.plan.dir, "saved.json")); err != nil || !strings.Contains(string(b), repo) {
			t.Errorf("%q, %v", b, err)
		}
	})
	for name, spoil := range map[string]func(path string) error{
		"noise":     func(p string) error { return os.WriteFile(p, []byte("\x00\xff"), 0o600) },
		"empty":     func(p string) error { return os.WriteFile(p, nil, 0o600) },
		"directory": func(p string) error { return os.MkdirAll(filepath.Join(p, "x"), 0o700) },
		"nowhere":   func(p string) error { return os.Symlink(filepath.Join(t.TempDir(), "nowhere"), p) },
	} {
		bubble(t, name, func(t *testing.T) {
			o := origintest.New()
			img := o.PutImage(repo, "latest", origintest.Spec{})
			d := t.TempDir()
			if err := spoil(filepath.Join(d, "saved.json")); err != nil {
				t.Fatal(err)
			}
			w := inBubble(t, o, plan{dir: d})
			w.pulls("latest", img)
			time.Sleep(time.Minute)
		})
	}
}
