// Package metrics exports the counters of all components to Prometheus. The components only count; their counters are
// read at each scrape.
//
// The number of time series is bounded. Label values come from the configuration or from a fixed set, never from a
// client.
package metrics

import (
	"cmp"
	"net/http"
	"runtime"
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// Sources provide the numbers. Each function is called once per scrape.
type Sources struct {
	Cache     func() cache.Stats
	Upstreams func() []Upstream
	Dropped   func() uint64   // lost log lines; optional
	Saved     *Saved          // optional
	Warmed    func() Warmed   // optional
	Cluster   func() *Cluster // optional; returns nil if there is no cluster
	Deltas    func() Deltas   // optional
	Logins    func() Logins   // optional
	Refused   func() bool     // whether the last changed configuration was refused; optional
	// Vanished returns the number of images that their registries have deleted, by their state. Optional.
	Vanished func() map[string]int

	// InUse returns how many of the images in use that this member looks after would survive an outage; nil: that is not known yet.
	// Optional.
	InUse func() *cache.InUseReport
	// LostImages returns the number of pinned and pushed images that are incomplete and cannot be fetched again. Optional.
	LostImages func() int
	// HeldBack returns how many moved tags this member holds back to save pulls. Optional.
	HeldBack func() int
	// BucketDown reports whether there is a bucket that cannot be used. Optional.
	BucketDown func() bool
	// DifferingSettings returns the number of settings on which the members of a cluster disagree. Optional.
	DifferingSettings func() int
	// BucketCached returns how many objects of upstream registries were found, missing, uploaded and dropped. Optional.
	BucketCached func() map[string]uint64
	Refusals     []Refused // that clients may get because of upstreams' limits; optional
	Version      string
}

// Cluster has this member's view of the cluster, and its counters since the start.
type Cluster struct {
	Members map[string]int // by state
	Ring    uint64         // version of the view of the ring
	Share   float64        // this member's share of the ring

	Told   uint64 // requests to other members that were answered
	Silent uint64 // requests to other members that were not
	Held   uint64 // objects received from members that do not own them
	Hub    uint64 // requests to registries

	HotCopies                                      int64  // bytes
	Behind, Repaired, Handed, Pins, Failed, Rounds uint64 // objects copied to other members, by reason
	Sent, Received                                 uint64 // bytes
	Busy                                           int64
	Refused, RefusedGossip, Conflicts, Rejoins     uint64
	FromOtherZones                                 uint64 // bytes, of those received
	CopiedBytes                                    uint64

	Missing       int  // members that pushed images wait for
	PushesRefused bool // because of them
	LeastReplicas int  // of any pushed image of this member; 0: nothing can have been pushed

	Streams uint64            // members reached by TCP but not by UDP
	Health  int               // gossip health; 0 is good
	Events  map[string]uint64 // sent and received events, by result
}

// Logins is what an operator has to do about logins.
type Logins struct {
	Faults map[string]int      // faulty lines by the file's key in the configuration
	Faulty map[string][]string // the first ones whom these lines are about
	Ends   []LoginEnd          // those that end soon
}

// LoginEnd is when a login or a certificate ends.
type LoginEnd struct {
	Kind, Name string
	Until      time.Time
}

// Warmed counts images that were fetched ahead of time, by result.
type Warmed struct {
	Fetched, Unchanged, Failed uint64
	Last                       time.Time // time of the last image; zero: none
}

// Upstream has the state of an upstream registry and its counters since the start.
type Upstream struct {
	Name            string // as configured, or one common name for all others
	Requests        uint64
	Pulls           uint64 // as Docker Hub counts them
	Failures        uint64
	LimitedPulls    uint64 // refused because of a pull limit
	LimitedRequests uint64 // refused because of a limit on all requests
	Unasked         uint64 // not sent because of a known limit
	Hedges          uint64 // repeats of requests that were overdue
	Bytes           uint64
	Fetches         int
	Offline         bool
	Endpoints       []Endpoint
	RefusedLogins   int
	PullsDenied     bool // clients are being denied because of a rate limit
}

// Endpoint is one address of an upstream registry.
type Endpoint struct {
	URL      string
	Up       bool
	Circuit  string    // closed, open or half-open
	Pace     float64   // maximum requests per second; 0: no limit
	Quiet    time.Time // no requests are sent until then; zero: requests are sent
	Accounts []Account
}

// Account is an account for which an endpoint counts pulls.
type Account struct {
	Name             string    // "": anonymous
	Limit, Remaining int       // pulls per window; -1: not known
	Blocked          time.Time // no pulls are allowed until then; zero: pulls are allowed
}

// Answer describes one response to a client.
type Answer struct {
	Kind    string // blob, manifest, tags or referrers; "": other
	Tier    string // source of the content; "": none served
	Status  int
	Bytes   int64
	Seconds float64
	First   float64  // seconds until the first byte; 0: no response
	Held    float64  // part of Seconds that was spent waiting for the end of a rate limit
	Limited *Refused // set if the request was refused because of an upstream's rate limit
}

// Refused describes a client that was refused because of an upstream's rate limit.
type Refused struct {
	Client   string // one of a fixed set of client kinds
	Fallback string // whether it then asked the upstream directly: yes, maybe or no
}

// Metrics counts responses and exports all other counters.
type Metrics struct {
	series   sync.Map // labels → *series, because a lookup by label values takes longer than counting
	registry *prometheus.Registry
	answers  *prometheus.CounterVec
	bytes    *prometheus.CounterVec
	took     *prometheus.HistogramVec
	first    *prometheus.HistogramVec
	refused  *prometheus.CounterVec
	delayed  prometheus.Counter
}

// From microseconds, for a manifest in memory, to many minutes, for a large layer from a slow registry.
var seconds = []float64{.0001, .0005, .001, .005, .01, .05, .1, .5, 1, 5, 10, 60, 600}

// New registers all metrics.
func New(s Sources) *Metrics {
	m := &Metrics{
		registry: prometheus.NewRegistry(),
		answers: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "tidepool_http_requests_total",
			Help: "Client requests."}, []string{"kind", "tier", "status"}),
		bytes: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "tidepool_http_sent_bytes_total",
			Help: "Bytes sent to clients."}, []string{"kind", "tier"}),
		took: prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "tidepool_http_request_duration_seconds",
			Help: "Time until a response was complete.", Buckets: seconds}, []string{"kind", "tier"}),
		first: prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "tidepool_http_first_byte_seconds",
			Help: "Time until the first byte of a response.", Buckets: seconds}, []string{"kind", "tier"}),
	}
	m.refused = prometheus.NewCounterVec(prometheus.CounterOpts{Name: "tidepool_http_limited_refusals_total",
		Help: "Requests rejected because of an upstream's rate limit, by client type and whether it falls back to the upstream."},
		[]string{"client", "fallback"})
	m.delayed = prometheus.NewCounter(prometheus.CounterOpts{Name: "tidepool_http_held_total",
		Help: "Requests that waited for an upstream's rate limit to end."})
	m.registry.MustRegister(m.answers, m.bytes, m.took, m.first, m.refused, m.delayed, buildInfo(s.Version),
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	m.registry.MustRegister(collectorsOf(s)...)
	if s.Saved != nil {
		m.registry.MustRegister(s.Saved)
	}
	m.initSeries(s.Refusals)
	return m
}

// initSeries creates the usual series, and those of alerts, with the value 0. Otherwise, rate() and increase() would miss the first
// increment.
func (m *Metrics) initSeries(refusals []Refused) {
	create := func(kind, tier, status string) {
		m.answers.WithLabelValues(orNone(kind), orNone(tier), status)
		m.bytes.WithLabelValues(orNone(kind), orNone(tier))
	}
	for _, kind := range []content.Kind{content.KindBlob, content.KindManifest} {
		for _, tier := range tiers {
			create(kind.String(), tier.String(), "200")
		}
		for _, status := range []string{"401", "403", "404", "429", "500", "502", "503", "504"} {
			create(kind.String(), "", status)
		}
	}
	for _, tier := range tiers {
		create(content.KindBlob.String(), tier.String(), "206")
	}
	for _, status := range []string{"200", "401"} { // most clients begin a pull with GET /v2/
		create("", "", status)
	}
	for _, r := range refusals {
		m.refused.WithLabelValues(r.Client, r.Fallback)
	}
}

// labels identify a series.
type labels struct {
	kind, tier string
	status     int
}

// series are the metrics for responses with the same labels.
type series struct {
	answers, bytes prometheus.Counter
	took, first    prometheus.Observer
}

// Observe counts one response.
func (m *Metrics) Observe(a Answer) {
	s := m.find(labels{a.Kind, a.Tier, a.Status})
	s.answers.Inc()
	s.bytes.Add(float64(a.Bytes))
	s.took.Observe(a.Seconds)
	if a.First > 0 {
		s.first.Observe(a.First)
	}
	if a.Held > 0 {
		m.delayed.Inc()
	}
	if a.Limited != nil {
		m.refused.WithLabelValues(a.Limited.Client, a.Limited.Fallback).Inc()
	}
}

func (m *Metrics) find(l labels) *series {
	if s, ok := m.series.Load(l); ok {
		return s.(*series)
	}
	kind, tier := orNone(l.kind), orNone(l.tier)
	s := &series{
		m.answers.WithLabelValues(kind, tier, strconv.Itoa(l.status)), m.bytes.WithLabelValues(kind, tier),
		m.took.WithLabelValues(kind, tier), m.first.WithLabelValues(kind, tier),
	}
	m.series.Store(l, s)
	return s
}

func orNone(s string) string { return cmp.Or(s, "none") }

// Handler serves the metrics. It leaves out those that cannot be collected, and counts that in promhttp_metric_handler_errors_total.
func (m *Metrics) Handler() http.Handler {
	return promhttp.HandlerFor(m.registry, promhttp.HandlerOpts{ErrorHandling: promhttp.ContinueOnError, Registry: m.registry})
}

// Gatherer returns the registry that Handler serves.
func (m *Metrics) Gatherer() prometheus.Gatherer { return m.registry }

func buildInfo(version string) prometheus.Collector {
	g := prometheus.NewGauge(prometheus.GaugeOpts{Name: "tidepool_build_info",
		Help:        "Always 1, with the version as a label.",
		ConstLabels: prometheus.Labels{"version": version, "goversion": runtime.Version()}})
	g.Set(1)
	return g
}
