package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"testing"

	"github.com/google/go-containerregistry/pkg/crane"
	"github.com/google/go-containerregistry/pkg/v1/random"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/reports"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/metrics"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// figuresAgree compares the hit rate and the savings in status, report, the web UI and the dashboard with what the registry and the clients
// have counted. Polls, pushed images and the start page must not change them.
func figuresAgree(t *testing.T, ctx context.Context) {
	needs(t, "prometheus")
	s, b := &watchedSite{hub: origintest.New()}, tab{t, ctx}
	pool := serve(t, "--upstream", "docker.io="+origintest.Serve(t, s.hub).URL, "--hosted", hosted)
	s.servers = []*tidepool{pool}
	prom := startPrometheus(t, s.servers)
	prom.awaitScrape(t, pool)

	pull := func(name string, options ...crane.Option) {
		img, err := crane.Pull(name, append(options, crane.Insecure)...)
		must(t, err)
		must(t, crane.Save(img, name, t.TempDir()+"/image.tar"))
	}
	const rounds = 4
	s.hub.PutImage("team/app", "1", origintest.Spec{Layers: []origintest.Layer{{Size: 100_000, Form: origintest.Raw}}})
	cached, own := pool.addr+"/team/app:1", pool.addr+"/"+hosted+"/team/own:1"
	img, err := random.Image(200_000, 2)
	must(t, err)
	must(t, crane.Push(img, own, crane.Insecure))
	for range rounds {
		pull(cached, crane.WithTransport(s))
		pull(own)
		_, err := crane.Head(cached, crane.Insecure)
		must(t, err)
	}
	b.open("http://" + pool.addr + "/#/tags/" + hosted + "/team/own")
	b.sees("main", "docker pull "+own)

	downloads := s.hub.Count(origintest.GET, origintest.Repo("team/app"))
	responses := rounds * downloads
	saved := metrics.Sum{Pulls: rounds - 1, Bytes: uint64((rounds - 1) * s.hub.Bytes(origintest.Repo("team/app")))}
	eventually(t, "the dashboard shows what was counted", func() bool {
		prom.awaitScrape(t, pool)
		shown := s.shown(t, prom)
		isClose := func(title string, want float64) bool { return math.Abs(shown[title][""]-want) <= 0.05*want } // Prometheus extrapolates
		return isClose("Served without the upstream", 1-1.0/rounds) && isClose("Pulls saved", float64(saved.Pulls)) &&
			isClose("Bytes saved", float64(saved.Bytes))
	})

	var status health.Status
	var report reports.Report
	for command, doc := range map[string]any{"status": &status, "report": &report} {
		_, out := pool.tells(t, command, "--json")
		must(t, json.Unmarshal([]byte(out), doc))
	}
	if h := status.Hits; int(h.Upstream) != downloads || int(h.Memory+h.Disk+h.Flight) != responses-downloads || status.Saved.Start != saved {
		t.Errorf("status has %+v and %+v, want %d misses of %d, and %+v", h, status.Saved.Start, downloads, responses, saved)
	}
	if sum := report.Sum; sum.Saved != saved || sum.Pushed < rounds*400_000 || sum.Served != sum.Saved.Bytes+sum.Downloaded+sum.Pushed {
		t.Errorf("report has %+v, want %+v saved, and the pushed image served", sum, saved)
	}
	b.open("http://" + pool.admin + "/")
	b.sees(".metric", "Hit rate", "75", fmt.Sprintf("of %d responses", responses))
	b.sees(".facts > div", fmt.Sprintf("Pulls saved%d (", saved.Pulls))
	b.isSound("figures")
}
