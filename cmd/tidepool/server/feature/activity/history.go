package activity

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
)

// latencyBounds are the upper bounds of the latency histogram's buckets, in seconds. The last bucket also has all longer times.
var latencyBounds = [...]float64{0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60}

// Counts are the sums of some requests.
type Counts struct {
	Requests uint64 `json:"requests"`
	Hits     uint64 `json:"hits"`
	Misses   uint64 `json:"misses"`
	Errors   uint64 `json:"errors"`   // 5xx and 429
	Rejected uint64 `json:"rejected"` // other 4xx
	Sent     uint64 `json:"sent_bytes"`
	Cached   uint64 `json:"cached_bytes"` // of Sent
	Pushed   uint64 `json:"pushed_bytes"` // of Sent

	Latency [len(latencyBounds)]uint64 `json:"latency"` // histogram of the times to the first byte
}

// AddLatency counts n responses whose first byte took a time.
func (c *Counts) AddLatency(took time.Duration, n uint64) {
	bucket, _ := slices.BinarySearch(latencyBounds[:len(latencyBounds)-1], took.Seconds())
	c.Latency[bucket] += n
}

func (c *Counts) add(o *Counts) {
	c.Requests, c.Hits, c.Misses = c.Requests+o.Requests, c.Hits+o.Hits, c.Misses+o.Misses
	c.Errors, c.Rejected, c.Sent, c.Cached = c.Errors+o.Errors, c.Rejected+o.Rejected, c.Sent+o.Sent, c.Cached+o.Cached
	c.Pushed += o.Pushed
	for i := range c.Latency {
		c.Latency[i] += o.Latency[i]
	}
}

// period is a span of time that is divided into equal steps. Steps begin at multiples of their length, so those of all members line up.
type period struct {
	name   string
	step   int64 // in seconds
	points int64
}

var periods = [...]period{{"hour", 60, 60}, {"day", 30 * 60, 48}, {"month", 24 * 60 * 60, 30}}

type point struct {
	Start time.Time `json:"start"`
	Counts
}

// History has the counts of the last hour, day and 30 days. The zero value is empty.
type History struct {
	mu      sync.Mutex
	series  [len(periods)][]point // the steps that had requests, the oldest first
	changed bool
}

// Add counts requests at a time.
func (h *History) Add(at time.Time, c *Counts) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.changed = true
	now := at.Unix()
	for i, p := range periods {
		start, points := now-now%p.step, h.series[i]
		n := len(points) - 1
		if n < 0 || points[n].Start.Unix() != start {
			points = slices.DeleteFunc(points, func(x point) bool { return x.Start.Unix() <= start-p.step*p.points })
			points = points[:min(len(points), 2*int(p.points))] // there are future steps if the clock was set back
			var found bool
			if n, found = slices.BinarySearchFunc(points, start, startsAt); !found {
				points = slices.Insert(points, n, point{Start: time.Unix(start, 0).UTC()})
			}
		}
		points[n].add(c)
		h.series[i] = points
	}
}

func startsAt(x point, start int64) int { return cmp.Compare(x.Start.Unix(), start) }

// Unsaved returns the content of HistoryFile, or nil if nothing has changed since the last call.
func (h *History) Unsaved() []byte {
	h.mu.Lock()
	if !h.changed {
		h.mu.Unlock()
		return nil
	}
	h.changed = false
	byName := map[string][]point{}
	for i, p := range periods {
		byName[p.name] = slices.Clone(h.series[i])
	}
	h.mu.Unlock()
	text, _ := json.Marshal(byName) // it has only numbers and times
	return text
}

func (h *History) load(text []byte) {
	var byName map[string][]point
	if json.Unmarshal(text, &byName) != nil { // without the file, the history begins now
		return
	}
	for i, p := range periods {
		h.series[i] = byName[p.name]
		slices.SortFunc(h.series[i], func(a, b point) int { return a.Start.Compare(b.Start) })
	}
}

// traffic is the document GET /api/v1/traffic.
type traffic struct {
	Schema int       `json:"schema"`
	Step   int64     `json:"step_s"`
	Bounds []float64 `json:"latency_bounds_s"`
	Points []point   `json:"points"`           // the oldest first; the last one is still being counted
	Silent []string  `json:"silent,omitempty"` // members that did not respond
}

func (s *service) traffic(r *http.Request) (traffic, error) {
	name := cmp.Or(r.URL.Query().Get("period"), "day")
	i := slices.IndexFunc(periods[:], func(p period) bool { return p.name == name })
	if i < 0 {
		return traffic{}, fmt.Errorf("period is %.40q: write hour, day or month", name)
	}
	p, now := periods[i], s.Now().Unix()
	doc := traffic{Schema: feature.Schema, Step: p.step, Bounds: latencyBounds[:], Points: make([]point, p.points)}
	for n := range p.points {
		doc.Points[n].Start = time.Unix(now-now%p.step-(p.points-1-n)*p.step, 0).UTC()
	}
	s.history.mu.Lock()
	defer s.history.mu.Unlock()
	doc.include(s.history.series[i])
	return doc, nil
}

// include adds the points that are within the document's period.
func (doc *traffic) include(points []point) {
	for _, x := range points {
		if n, found := slices.BinarySearchFunc(doc.Points, x.Start.Unix(), startsAt); found {
			doc.Points[n].add(&x.Counts)
		}
	}
}

func mergeTraffic(doc *traffic, others map[string]traffic, silent []string) {
	doc.Silent = silent
	for _, other := range others {
		doc.include(other.Points)
	}
}
