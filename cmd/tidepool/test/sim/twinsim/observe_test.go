package twinsim

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// load is how many requests are open at the registries.
type load struct {
	forOneObject int // a blob or a token; dry runs and pages of lists have requests of their own
	object       string
	repeats      int // beyond the first for each object
}

// watchOutage samples health and the open requests until it is time to end the outage.
func (w *world) watchOutage(r *record) {
	began := time.Now().Add(50 * time.Millisecond) // Requests end and begin at round times, when a sample could count both.
	for at := sampleEvery; at <= w.length; at += sampleEvery {
		time.Sleep(time.Until(began.Add(at)))
		if r.reportedByAll == 0 {
			affected := w.exits
			if w.fault.component == disk {
				affected = affected[:1]
			}
			r.noteReports(at, len(w.healthReports(affected)), len(affected))
		}
		r.peak.raiseTo(w.load())
	}
}

func (r *record) noteReports(at time.Duration, reports, servers int) {
	if r.reported == 0 && reports > 0 {
		r.reported = at
	}
	if reports == servers {
		r.reportedByAll = at
	}
}

func (l *load) raiseTo(other load) {
	if other.forOneObject > l.forOneObject {
		l.forOneObject = other.forOneObject
		l.object = other.object
	}
	l.repeats = max(l.repeats, other.repeats)
}

// healthReports returns the complaints of some servers about the faulty component.
func (w *world) healthReports(servers []*instance) (reports []string) {
	for _, s := range servers {
		for _, check := range health.ParseChecks(string(w.monitor(s, "/healthz?verbose"))) {
			isOfAnotherRun := w.fault.component == secretFiles && !strings.Contains(check.State, w.Dir) // They share the process.
			if check.Name == w.fault.healthCheck(w.fault) && !isOfAnotherRun {
				reports = append(reports, s.Host+": "+check.State)
			}
		}
	}
	return reports
}

// awaitHealth has clients pull new images until no server reports the fault any more, and returns the last reports if that takes too long.
func (w *world) awaitHealth() (reports []string) {
	for round := range 12 {
		if reports = w.healthReports(w.servers); len(reports) == 0 {
			break
		}
		for entry := range w.entries {
			m := image{repo: fmt.Sprintf("team/later%d-%d", round, entry), registry: w.fault.registry}
			w.publish(m)
			w.perform(step{operation: pull, image: m, entry: entry, client: patientContainerd})
		}
		time.Sleep(10 * time.Second)
	}
	return reports
}

// load counts the open requests at the faulty registry, as far as they have reached it.
func (w *world) load() (l load) {
	open := map[string]int{}
	for _, r := range w.endpoints[w.fault.registry][0].Requests(origintest.Where(func(r *origintest.Request) bool { return !r.Over })) {
		object := fmt.Sprint(r.Method, " ", r.Path, " ", r.Range)
		if r.Kind != origintest.CDN { // Its query is only a signature.
			object += fmt.Sprint(r.Query, ", authorized: ", r.Authorized())
		}
		open[object]++
		if open[object] > 1 {
			l.repeats++
		}
		isAlwaysShared := r.Kind == origintest.Blob || r.Kind == origintest.CDN || r.Kind == origintest.Token
		if isAlwaysShared {
			l.raiseTo(load{forOneObject: open[object], object: object})
		}
	}
	return l
}

var openCircuit = regexp.MustCompile(`tidepool_upstream_endpoint_circuit\{.*state="(open|half-open)".*\} 1`)

// hasOpenCircuit reports whether any server lets only trials through to a registry.
func (w *world) hasOpenCircuit() bool {
	return slices.ContainsFunc(w.exits, func(s *instance) bool { return openCircuit.Match(w.monitor(s, "/metrics")) })
}

// hasAnswered reports whether the faulty registry has given a definite answer about an image since some time.
func (w *world) hasAnswered(m image, since time.Time) bool {
	isAnswer := origintest.Where(func(r *origintest.Request) bool {
		return !r.Time.Before(since) && (r.Status == http.StatusOK || r.Status == http.StatusNotFound)
	})
	return w.endpoints[w.fault.registry][0].Count(origintest.Repo(m.repo), isAnswer) > 0
}

func (w *world) monitor(s *instance, path string) []byte {
	_, body, err := w.Admin(s).Ask(w.t.Context(), http.MethodGet, path, nil)
	if err != nil {
		w.t.Errorf("%v, want %s to respond at all times", err, path)
	}
	return body
}
