package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/crane"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestDashboardShowsWhatHappened compares the panels with what the clients and the registry have counted since the start. One Prometheus
// scrapes both deployments, so a query that ignores the selected servers fails too.
func TestDashboardShowsWhatHappened(t *testing.T) {
	testenv.Extended(t)
	needs(t, "prometheus")
	t.Parallel()
	single := &watchedSite{hub: origintest.New()}
	single.servers = []*tidepool{serve(t, "--upstream", "docker.io="+origintest.Serve(t, single.hub).URL)}
	three := &watchedSite{hub: origintest.New()}
	three.cluster = gather(t, 3, origintest.Serve(t, three.hub).URL, "--drain", "0s")
	three.servers = three.cluster.members
	prom := startPrometheus(t, slices.Concat(single.servers, three.servers))

	for name, s := range map[string]*watchedSite{"one server": single, "three members": three} {
		t.Run(name, func(t *testing.T) {
			last := s.servers[len(s.servers)-1]
			for _, step := range []struct {
				name string
				stop func()
			}{
				{"the first start", nil},
				{"a clean restart", func() { last.stop(t) }},
				{"a crash", func() { last.Kill() }}, // the totals on the disk are now older than those that Prometheus has seen
				{"a restart with an empty disk", func() { last.Kill(); must(t, os.RemoveAll(last.data)) }},
			} {
				if step.stop != nil {
					step.stop()
					last.restart()
				}
				if s.cluster != nil {
					s.cluster.settle(len(s.servers))
				}
				prom.awaitScrape(t, s.servers...)
				s.pullNewImages(t)
				s.awaitTruePanels(t, prom, step.name)
			}
		})
	}
	prom.checkRules(t)
}

// watchedSite is a server or a cluster with its registry, and what its clients have counted. It is the clients' transport.
type watchedSite struct {
	hub     *origintest.Origin
	servers []*tidepool
	cluster *cluster // nil: a single server
	images  int

	mu        sync.Mutex // guards the fields below
	byStatus  map[string]float64
	bySource  map[string]float64 // from the Cache-Status header
	bytes     float64
	downloads map[string]bool // the manifests and blobs that were downloaded
	repeats   float64         // of manifests
}

func (s *watchedSite) RoundTrip(req *http.Request) (*http.Response, error) {
	res, err := http.DefaultTransport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil {
		return nil, err
	}
	s.count(req, res, float64(len(body)))
	copied := *res
	copied.Body = io.NopCloser(strings.NewReader(string(body)))
	return &copied, nil
}

func (s *watchedSite) count(req *http.Request, res *http.Response, size float64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byStatus == nil {
		s.byStatus = map[string]float64{}
		s.bySource = map[string]float64{}
		s.downloads = map[string]bool{}
	}
	s.byStatus[fmt.Sprint(res.StatusCode)]++
	s.bytes += size
	digest := res.Header.Get("Docker-Content-Digest")
	if res.StatusCode != http.StatusOK || digest == "" {
		return
	}
	_, source, _ := strings.Cut(res.Header.Get("Cache-Status"), "detail=")
	s.bySource[source]++
	if s.downloads[digest] && strings.Contains(req.URL.Path, "/manifests/") {
		s.repeats++
	}
	s.downloads[digest] = true
}

// pullNewImages pulls each of three new images through all servers, and requests one that is missing and one that fails.
func (s *watchedSite) pullNewImages(t *testing.T) {
	t.Helper()
	pull := func(p *tidepool, name string) error {
		noRetries := func(o *crane.Options) { o.Remote = append(o.Remote, remote.WithRetryStatusCodes(http.StatusTeapot)) }
		img, err := crane.Pull(p.addr+"/"+name, crane.Insecure, crane.WithTransport(s), noRetries)
		if err != nil {
			return err
		}
		return crane.Save(img, name, t.TempDir()+"/image.tar")
	}
	for range 3 {
		s.images++
		repo := fmt.Sprint("team/app", s.images)
		layer := origintest.Layer{Size: 100_000, Form: origintest.Raw}
		s.hub.PutImage(repo, "1", origintest.Spec{Seed: uint64(s.images), Layers: []origintest.Layer{layer, layer, layer}})
		for i := range 3 {
			must(t, pull(s.servers[(s.images+i)%len(s.servers)], repo+":1"))
		}
	}
	prefetched := fmt.Sprint("team/unused", s.images) // it costs what a report counts as background downloads
	s.hub.PutImage(prefetched, "1", origintest.Spec{Seed: uint64(1000 + s.images), Layers: []origintest.Layer{{Size: 400_000, Form: origintest.Raw}}})
	if code, out := s.servers[0].tells(t, "warm", prefetched+":1"); code != 0 {
		t.Fatal(out)
	}
	broken := fmt.Sprint("team/broken", s.images)
	s.hub.When(origintest.Repo(broken)).HTML()
	for _, name := range []string{"team/missing:1", broken + ":1"} {
		if pull(s.servers[0], name) == nil {
			t.Fatalf("the pull of %s succeeded, want an error", name)
		}
	}
}

// counted returns what the panels must show, by their titles and their series' names. For graphs, that is the area under them.
func (s *watchedSite) counted() map[string]map[string]float64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	var requests, failures, responses float64
	for status, n := range s.byStatus {
		requests += n
		if strings.HasPrefix(status, "5") {
			failures += n
		}
	}
	for _, n := range s.bySource {
		responses += n
	}
	return map[string]map[string]float64{
		"Servers that respond":                {"servers": float64(len(s.servers))},
		"Served without the upstream":         {"": 1 - float64(len(s.downloads))/responses},
		"Pulls saved":                         {"": s.repeats},
		"Bytes saved":                         {"": s.bytes - float64(s.hub.Bytes())},
		"Failed requests":                     {"": failures / requests},
		"Responses by source":                 maps.Clone(s.bySource),
		"Bytes to clients and from upstreams": {"to clients": s.bytes, "from upstreams": float64(s.hub.Bytes())},
		"Requests by status":                  maps.Clone(s.byStatus),
		"Requests to upstreams":               {"docker.io": float64(s.hub.Count())},
	}
}

// awaitTruePanels waits until the panels agree with the counts, and until Prometheus has seen all of them, because a crash may follow.
func (s *watchedSite) awaitTruePanels(t *testing.T, prom prometheus, after string) {
	t.Helper()
	// Prometheus extrapolates a series by about one scrape interval. That shrinks below this share after a few seconds.
	const tolerance = 0.05
	var wrong []string
	defer func() {
		if len(wrong) > 0 {
			t.Errorf("after %s:\n%s", after, strings.Join(wrong, "\n"))
		}
	}()
	eventually(t, "the panels show what was counted", func() bool {
		prom.awaitScrape(t, s.servers...)
		shown := s.shown(t, prom)
		wrong = nil
		counted := s.counted()
		attributeRevalidations(counted["Responses by source"], shown["Responses by source"])
		for title, want := range counted {
			isClose := func(got, want float64) bool { return math.Abs(got-want) <= tolerance*want }
			if !maps.EqualFunc(shown[title], want, isClose) {
				wrong = append(wrong, fmt.Sprintf("%q shows %v, want %v", title, shown[title], want))
			}
		}
		return len(wrong) == 0
	})
}

// attributeRevalidations divides the responses for revalidated tags between the two sources that can confirm one, because their Cache-Status
// does not say which did. Whether a member revalidates a tag depends on when gossip reaches it.
func attributeRevalidations(counted, shown map[string]float64) {
	revalidated := counted["unchanged"]
	delete(counted, "unchanged")
	if byPeer := min(revalidated, math.Round(shown["peer"]-counted["peer"])); byPeer > 0 {
		counted["peer"] += byPeer
		revalidated -= byPeer
	}
	counted["upstream"] += revalidated
}

// shown runs every query of the dashboard as Grafana would for the site's servers, and returns the series that are not zero, as counted does.
func (s *watchedSite) shown(t *testing.T, prom prometheus) map[string]map[string]float64 {
	t.Helper()
	var dashboard struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr, LegendFormat string }
		}
	}
	must(t, json.Unmarshal([]byte(read(t, monitoringDir+"dashboard.json")), &dashboard))
	var instances []string
	for _, p := range s.servers {
		instances = append(instances, p.admin)
	}
	const window = time.Hour // it covers the whole test
	variables := strings.NewReplacer("$instance", strings.Join(instances, "|"), "$__range", "1h", "$__rate_interval", "1h")
	shown := map[string]map[string]float64{}
	for _, panel := range dashboard.Panels {
		shown[panel.Title] = map[string]float64{}
		for _, target := range panel.Targets {
			for _, sample := range prom.query(t, variables.Replace(target.Expr), time.Now()) {
				name := target.LegendFormat
				for label, value := range sample.labels {
					name = strings.ReplaceAll(name, "{{"+label+"}}", value)
				}
				if strings.Contains(target.Expr, "$__rate_interval") {
					sample.value *= window.Seconds()
				}
				if sample.value != 0 {
					shown[panel.Title][name] = sample.value
				}
			}
		}
	}
	return shown
}
