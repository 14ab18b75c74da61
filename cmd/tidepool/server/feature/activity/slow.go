package activity

import (
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/metrics"
	"github.com/tidepool-oci/tidepool/proxy"
)

const (
	// A request is slow if its first byte takes slowFirstByte, or all of it slowRequest.
	slowFirstByte, slowRequest = 2 * time.Second, 30 * time.Second
	maxSlow                    = 200
)

// slowList is the document GET /api/v1/slow.
type slowList struct {
	Schema   int      `json:"schema"`
	Requests []slow   `json:"requests"`         // the newest first
	Silent   []string `json:"silent,omitempty"` // members that did not respond
}

type slow struct {
	Time      time.Time `json:"time"`
	RequestID string    `json:"request_id"`
	Image     string    `json:"image"`
	Kind      string    `json:"kind"`
	Source    string    `json:"source,omitempty"` // memory, disk, flight, peer or upstream
	Sent      int64     `json:"sent_bytes"`
	Seconds   float64   `json:"duration_s"`
	FirstByte float64   `json:"first_byte_s"`
	Limited   float64   `json:"rate_limit_wait_s"`
	Network   string    `json:"client_network"`
	Named     string    `json:"client_network_name,omitempty"`
	Member    string    `json:"member,omitempty"` // which has responded, if it is another one
}

// slowRequests has the last slow requests that did not fail. Failures have a list of their own.
type slowRequests struct {
	mu   sync.Mutex
	last []slow
}

func (s *slowRequests) add(x *proxy.Exchange, named config.Networks) {
	if x.First < slowFirstByte && x.Took < slowRequest || x.Status >= http.StatusBadRequest {
		return
	}
	one := slow{Time: x.Began.UTC(), RequestID: x.ID, Image: x.Ref.String(), Kind: x.Ref.Kind.String(), Source: x.Tier, Sent: max(x.Sent, 0),
		Seconds: x.Took.Seconds(), FirstByte: x.First.Seconds(), Limited: x.Held.Seconds(), Network: metrics.Network(x.Client)}
	one.Named, _ = named.Of(x.Client)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last = append(s.last, one)
	s.last = s.last[max(0, len(s.last)-maxSlow):]
}

func (s *slowRequests) list(*http.Request) (slowList, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	doc := slowList{Schema: feature.Schema, Requests: append([]slow{}, s.last...)}
	slices.SortFunc(doc.Requests, newestFirst)
	return doc, nil
}

func newestFirst(a, b slow) int { return b.Time.Compare(a.Time) }

func mergeSlow(doc *slowList, others map[string]slowList, silent []string) {
	doc.Silent = silent
	for member, other := range others {
		for _, x := range other.Requests {
			x.Member = member
			doc.Requests = append(doc.Requests, x)
		}
	}
	slices.SortFunc(doc.Requests, newestFirst)
	doc.Requests = doc.Requests[:min(len(doc.Requests), maxSlow)]
}
