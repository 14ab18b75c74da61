// Package activity records how pulls have gone: hits, traffic, errors and latency over time, the last pulls and slow requests, and the
// timings and traces of single requests.
package activity

import (
	_ "embed"
	"net/http"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
)

type service struct {
	feature.Base
	*feature.Host
	history History
	slow    slowRequests
	recent  recentPulls
}

//go:embed openapi.yaml
var description string

// HistoryFile is the state file of the History, in the data directory.
const HistoryFile = "traffic.json"

// New makes the feature.
func New(h *feature.Host, _ *feature.Wiring) (feature.Feature, error) { return &service{Host: h}, nil }

// Start continues the history of the last process.
func (s *service) Start() error {
	s.history.load(s.ReadState(HistoryFile))
	s.KeepStatistics(HistoryFile, s.history.Unsaved)
	return nil
}

func (s *service) Serve(l *feature.Live, r *feature.Routes) error {
	r.ObserveUse(s.observe)
	r.Handle("GET /api/v1/traffic", s.Merged(feature.AllMembers, s.traffic, mergeTraffic))
	r.Handle("GET /api/v1/slow", s.Merged(feature.AllMembers, s.slow.list, mergeSlow))
	recent := func(*http.Request) (slowList, error) { return s.recent.list(&l.Config), nil }
	r.Handle("GET /api/v1/recent", s.Merged(feature.AllMembers, recent, mergeSlow))
	r.Describe(description, traffic{}, slowList{})
	return nil
}

// observe counts a request that is a part of a pull. A challenge for credentials is not, nor is a push's probe for a missing blob.
func (s *service) observe(x *feature.Use) {
	isProbe := x.Status == http.StatusNotFound && x.Method == http.MethodHead && x.Ref.Kind == content.KindBlob
	if x.Ref.Registry == "" || x.Method != http.MethodGet && x.Method != http.MethodHead || x.Status == http.StatusUnauthorized || isProbe {
		return
	}
	c, sent := Counts{Requests: 1}, uint64(max(x.Sent, 0))
	switch {
	case feature.IsUnanswered(x.Status):
	case x.Status >= http.StatusInternalServerError || x.Status == http.StatusTooManyRequests:
		c.Errors = 1
	case x.Status >= http.StatusBadRequest:
		c.Rejected = 1
	default:
		c.AddLatency(x.First, 1)
	}
	switch x.Delivery {
	case feature.Hit:
		c.Hits, c.Sent, c.Cached = 1, sent, sent
	case feature.Miss:
		c.Misses, c.Sent = 1, sent
	case feature.Pushed:
		c.Sent, c.Pushed = sent, sent
	}
	s.history.Add(x.At, &c)
	s.slow.add(&x.Exchange, s.Live().Config.Networks)
	if x.Pull.Result != feature.NoPull {
		s.recent.add(&x.Exchange)
	}
}
