package activity

import (
	"slices"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/metrics"
	"github.com/tidepool-oci/tidepool/proxy"
)

const (
	maxRecent = 600 // manifest requests; a pull makes up to three
	// samePull is the time within which a client's requests by digest belong to its previous request in that repository.
	samePull = 10 * time.Second
)

// manifestRequest is kept unformatted, because adding one is on the path of every pull.
type manifestRequest struct {
	ref               content.Ref
	began             time.Time
	took, first, held time.Duration
	sent              int64
	id, client, tier  string
}

// recentPulls has the last manifest requests that succeeded.
type recentPulls struct {
	mu   sync.Mutex
	ring [maxRecent]manifestRequest
	next int
}

func (p *recentPulls) add(x *proxy.Exchange) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.ring[p.next] = manifestRequest{x.Ref, x.Began, x.Took, x.First, x.Held, x.Sent, x.ID, x.Client, x.Tier}
	p.next = (p.next + 1) % maxRecent
}

// list returns the first request of each pull. Like the lists of images, it leaves out what clients fetch with their own credentials.
func (p *recentPulls) list(cfg *config.Config) slowList {
	p.mu.Lock()
	requests := slices.Concat(p.ring[p.next:], p.ring[:p.next])
	p.mu.Unlock()
	doc := slowList{Schema: feature.Schema, Requests: []slow{}}
	pulls := map[[3]string]manifestRequest{}
	for _, x := range requests {
		key := [3]string{x.client, x.ref.Registry, x.ref.Repo}
		first := pulls[key]
		continues := x.began.Sub(first.began) < samePull && (x.ref.Tag == "" || x.ref.Tag == first.ref.Tag)
		if x.began.IsZero() || continues || cfg.AsksCallers(x.ref.Registry) {
			continue
		}
		pulls[key] = x
		named, _ := cfg.Networks.Of(x.client)
		doc.Requests = append(doc.Requests, slow{Time: x.began.UTC(), RequestID: x.id, Image: x.ref.String(), Kind: x.ref.Kind.String(), Source: x.tier,
			Sent: max(x.sent, 0), Seconds: x.took.Seconds(), FirstByte: x.first.Seconds(), Limited: x.held.Seconds(),
			Network: metrics.Network(x.client), Named: named})
	}
	slices.Reverse(doc.Requests)
	doc.Requests = doc.Requests[:min(len(doc.Requests), maxSlow)]
	return doc
}
