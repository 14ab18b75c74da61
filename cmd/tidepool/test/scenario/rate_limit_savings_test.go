package scenario

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/reports"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func TestAliasesAndMissingSignaturesAreFree(t *testing.T) {
	t.Parallel()
	bubble(t, "with and without pulls left", func(t *testing.T) {
		o := newOffice(t, "")
		o.hub.RateLimit(2, hubWindow, "192.0.2.7")
		img, podman := o.publish("library/python:3.12"), o.client("10.1.0.1", agentPodman)
		podman.get("library/python:3.12").brings(t, img.Top.Content)
		for i, ending := range []string{".sig", ".att"} {
			o.hub.Tag("library/python", fmt.Sprint("3.12.", i), img.Top.Digest)
			o.client("10.2.1.1", agentKyverno).get("library/python:sha256-"+img.Top.Digest.Hex()+ending).is(t, http.StatusNotFound)
			podman.get(fmt.Sprint("library/python:3.12.", i)).brings(t, img.Top.Content)
			if n := o.hub.Count(origintest.GET, origintest.Repo("library/python")); n != 1 {
				t.Errorf("%d GET requests, want only the first", n)
			}
			o.client("10.1.0.2", agentPodman).drains(1-i, "192.0.2.7")
			o.stop() // a new process knows that there is a limit
			o.start()
		}
	})
}

func TestPollersSpendNothing(t *testing.T) {
	t.Parallel()
	bubble(t, "a moved tag", func(t *testing.T) {
		o := newOffice(t, "")
		builder, renovate := o.client("10.1.0.1", "buildkit/v0.23"), o.client("10.4.0.1", agentRenovate)
		old := o.publish("library/base:1")
		builder.get("library/base:1").brings(t, old.Top.Content)
		var moved *origintest.Image
		for range 2 {
			moved = o.publish("library/base:1")
			time.Sleep(10 * time.Minute)
			o.hub.Forget()
			for range 3 {
				renovate.head("library/base:1").has(t, "Docker-Content-Digest", moved.Top.Digest.String())
			}
			if o.hub.Count() != 1 || o.counted() != 0 {
				t.Errorf("%d requests and %d pulls, want one HEAD", o.hub.Count(), o.counted())
			}
		}

		outage := o.hub.When().Status(http.StatusServiceUnavailable)
		time.Sleep(10 * time.Minute)
		builder.head("library/base:1").has(t, "Docker-Content-Digest", old.Top.Digest.String())
		builder.get("library/base:1").brings(t, old.Top.Content)
		renovate.head("library/base:1").has(t, "Docker-Content-Digest", moved.Top.Digest.String())
		outage.End()
		time.Sleep(10 * time.Minute)
		renovate.head("library/base:1").has(t, "Docker-Content-Digest", moved.Top.Digest.String())
		builder.get("library/base:1").brings(t, moved.Top.Content)
	})
}

func TestMistypedNameIsRemembered(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	bubble(t, "forty nodes", func(t *testing.T) {
		o := newOffice(t, "")
		o.hub.RequireToken(origintest.TokenServer{})
		o.client("10.1.0.1", agentPodman).drain(1)
		denial := o.hub.When(origintest.Repo("library/ngnix")).Unauthorized()
		o.hub.Forget()
		for i := range 40 {
			o.client(fmt.Sprint("10.2.0.", i), agentContainerd).head("library/ngnix:1").is(t, http.StatusForbidden)
			time.Sleep(500 * time.Millisecond)
		}
		if n := o.hub.Count(); n > 4 {
			t.Errorf("%d upstream requests, want those of one attempt: two for tokens and two for the tag", n)
		}
		denial.End()
		img := o.publish("library/ngnix:1")
		time.Sleep(30 * time.Second)
		o.client("10.2.0.1", agentPodman).get("library/ngnix:1").brings(t, img.Top.Content)
	})
}

// TestFiguresAreTrue compares what the server reports after a mixed workload with what the registry and the clients have counted themselves.
func TestFiguresAreTrue(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	bubble(t, "a mixed workload", func(t *testing.T) {
		o := newOffice(t, "")
		runner, node := o.client("10.1.0.1", agentPodman), o.client("10.2.0.1", agentContainerd)
		renovate, copier := o.client("10.4.0.1", agentRenovate), o.client("10.5.0.1", agentSkopeo)
		pull := func(c *officeClient, name string, architectures ...string) {
			t.Helper()
			if _, err := c.pull(name, architectures...); err != nil {
				t.Error(err)
			}
		}
		for range 2 { // new tags, and then moved ones
			o.publish("acme/multi:1", bothPlatforms...)
			o.hub.Tag("acme/single", "alias", o.publish("acme/single:1").Top.Digest)
			time.Sleep(10 * time.Minute)
			renovate.head("acme/single:1")
			for _, name := range []string{"acme/multi:1", "acme/single:1", "acme/single:alias"} {
				pull(node, name)
				pull(runner, name)
			}
			pull(runner, "acme/multi:1", "arm64")
			runner.get("acme/single:missing").is(t, http.StatusNotFound)
		}
		layers := origintest.Spec{Seed: 1000, Layers: []origintest.Layer{{Size: 1000}, {Size: 2000}, {Size: 3000}}} // the later ones are prefetched
		o.hub.PutImage("acme/layers", "1", layers)
		pull(node, "acme/layers:1")
		copier.drains(30)
		granted := origintest.Where(func(r *origintest.Request) bool { return r.Status == http.StatusOK })
		byClients, fetchedForClients := o.counted(), int(o.hub.Bytes(granted))
		o.publish("acme/warmed:1", bothPlatforms...)
		o.warm("", `{"images":["acme/warmed:1"]}`)

		var pulls, gets, bytes int
		for _, c := range []*officeClient{runner, node, renovate, copier} {
			pulls, gets, bytes = pulls+c.pulls, gets+c.gets, bytes+c.bytes
		}
		spent, savedPulls, savedBytes := o.counted(), pulls-byClients, bytes-fetchedForClients
		status, report, metrics := officeDoc[health.Status](o, "/api/v1/status"), officeDoc[reports.Report](o, "/api/v1/report"), o.admin("/metrics")
		hub, hits, spenders, networks := named(t, status, "docker.io"), status.Hits, map[string]int{}, map[string]int{}
		for _, s := range status.Pulls.Spenders {
			spenders[s.Client], spenders["all"] = s.Pulls, spenders["all"]+s.Pulls
		}
		for _, row := range report.Clients {
			networks[row.Name] = int(row.Spent)
		}
		days := officeDoc[reports.Days](o, "/api/v1/days").Days
		probes := origintest.Where(func(r *origintest.Request) bool { return r.Status == http.StatusPartialContent }) // of moved tags' layers
		received := int(o.hub.Bytes(granted) + o.hub.Bytes(probes))
		account := hub.Endpoints[0].Accounts[0]
		metric := func(name string) int { return sampleSum(t, metrics, "tidepool_"+name) }
		for _, f := range []struct {
			name string
			want int
			got  []int
		}{
			{"pulls spent", spent, []int{int(report.Sum.Spent), spenders["all"], metric("upstream_pulls_total")}},
			{"pulls spent by the copier", copier.pulls, []int{spenders["network:10.5.0.1"], networks["10.5.0.0/24"]}},
			{"pulls spent by the runner", 1, []int{spenders["network:10.1.0.1"], networks["10.1.0.0/24"]}},
			// The node's first request for the moved tag fetches the manifests of both platforms in use.
			{"pulls spent by the node", 6, []int{spenders["network:10.2.0.1"], networks["10.2.0.0/24"]}},
			{"pulls spent by warm", spent - byClients, []int{spenders["tidepool"], networks["tidepool"]}},
			{"pulls left", hubLimit - spent, []int{*account.Remaining, metric("upstream_pulls_remaining")}},
			{"the limit", hubLimit, []int{*account.Limit, metric("upstream_pull_limit")}},
			{"pulls saved", savedPulls, []int{int(report.Sum.Saved.Pulls), int(status.Saved.Start.Pulls), int(status.Saved.Last.Pulls),
				int(status.Saved.Ever.Pulls), int(days[len(days)-1].Saved.Pulls), metric("saved_pulls_total")}},
			{"bytes saved", savedBytes, []int{int(report.Sum.Saved.Bytes), int(status.Saved.Ever.Bytes), metric("saved_bytes_total")}},
			{"bytes sent", bytes, []int{int(days[len(days)-1].Sent), metric("cache_sent_bytes_total")}},
			{"responses with content", gets, []int{int(hits.Memory + hits.Disk + hits.Flight + hits.Upstream), metric("cache_opened_total")}},
			{"upstream requests", o.hub.Count(), []int{int(hub.Requests), metric("upstream_requests_total")}},
			{"bytes received", received, []int{int(hub.Received), metric("upstream_received_bytes_total")}},
			{"refusals by tidepool", 1, []int{int(hub.Unasked), metric("http_limited_refusals_total")}},
			{"refusals and failures of the registry", 0, []int{int(hub.LimitedPulls), int(hub.LimitedRequests), int(hub.Failures)}},
		} {
			for i, got := range f.got {
				if got != f.want {
					t.Errorf("%s: figure %d is %d, want %d", f.name, i+1, got, f.want)
				}
			}
		}
	})
}

// sampleSum returns the sum of a metric's samples.
func sampleSum(t *testing.T, metrics, name string) (sum int) {
	t.Helper()
	for line := range strings.Lines(metrics) {
		if strings.HasPrefix(line, name+"{") || strings.HasPrefix(line, name+" ") {
			var n float64
			if _, err := fmt.Sscan(line[strings.LastIndexByte(line, ' '):], &n); err != nil {
				t.Errorf("%q: %v", line, err)
			}
			sum += int(n)
		}
	}
	return sum
}
