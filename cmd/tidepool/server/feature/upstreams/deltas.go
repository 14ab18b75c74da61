package upstreams

import (
	"context"
	_ "embed"
	"sync/atomic"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/metrics"
)

//go:embed openapi_deltas.yaml
var deltasDescription string

type deltaService struct {
	feature.Base
	*feature.Host
	wiring   *feature.Wiring
	sender   *cache.DeltaSender
	served   content.DeltaSource                 // the sender, or in a cluster that of a layer's owner
	receiver atomic.Pointer[cache.DeltaReceiver] // nil before Start
	stored   atomic.Pointer[func(content.Ref)]   // tells the sender of a new blob; nil until a site has used a delta
}

// NewDeltas makes the feature that sends new layers to other instances as differences from older ones, and fetches them that way from an
// upstream that is a tidepool. It must come before features that look for content elsewhere before they query a registry.
func NewDeltas(h *feature.Host, w *feature.Wiring) (feature.Feature, error) {
	s := &deltaService{Host: h, wiring: w}
	registries := w.Source
	w.Source = feature.SourceOf(func(registry string) content.Source {
		if r := s.receiver.Load(); r != nil && h.Live().Registries.MayBeTidepool(registry) {
			return r
		}
		return registries
	})
	landed := w.Cache.Landed
	w.Cache.Landed = func(ref content.Ref, d content.Desc, k cache.Keeping) {
		if stored := s.stored.Load(); stored != nil && ref.Kind == content.KindBlob && (s.Cluster == nil || s.Cluster.Router.Owns(ref)) {
			(*stored)(ref)
		}
		if landed != nil {
			landed(ref, d, k)
		}
	}
	h.Metrics.Deltas = s.counted
	return s, nil
}

var deltaModes = map[config.FetchDeltas]cache.DeltaMode{
	"auto": cache.DeltasAuto, "always": cache.DeltasAlways, "wait": cache.DeltasWait, "never": cache.DeltasNever,
}

func (s *deltaService) Start() error {
	s.sender = s.Store.NewDeltaSender(s.Config.Deltas.Processors)
	s.served = s.sender
	o := cache.DeltaReceiverOptions{
		Upstream: func() cache.DeltaUpstream { return s.Live().Registries },
		Mode:     func() cache.DeltaMode { return deltaModes[s.Live().Config.Deltas.Fetch] },
		Saved:    func(bytes uint64) { s.Metrics.Saved.AddByDeltas(bytes) },
		Earlier:  s.Store.EarlierLayers, Elsewhere: s.wiring.Copies,
	}
	if s.Cluster != nil {
		members := &cluster.Deltas{Router: s.Cluster.Router, Sender: s.sender, Earlier: o.Earlier, Hosted: s.wiring.Cache.Hosted}
		s.served, s.Cluster.Peer.Deltas = members, members
		o.Earlier, o.Elsewhere = members.EarlierLayers, append([]cache.DeltaPlace{members}, o.Elsewhere...)
	}
	s.sender.WorkAhead(o.Earlier, func(stored func(content.Ref)) { s.stored.Store(&stored) })
	receiver := s.Store.NewDeltaReceiver(o)
	s.receiver.Store(receiver)
	s.AtClose(s.sender.Close)
	s.AtClose(receiver.Close)
	return nil
}

func (s *deltaService) Serve(_ *feature.Live, r *feature.Routes) error {
	r.Proxy.Deltas = s.served
	r.Describe(deltasDescription)
	return nil
}

func (s *deltaService) counted() metrics.Deltas {
	sent, got := s.sender.Stats(), s.receiver.Load().Stats()
	return metrics.Deltas{Applied: got.Applied, Failed: got.Failed, Received: got.Received, Saved: got.Saved, Made: sent.Made, Sent: sent.Sent}
}

// Status is missing at servers that have had nothing to do with deltas.
func (s *deltaService) Status(context.Context) any {
	if n := s.counted(); n != (metrics.Deltas{}) {
		return &n
	}
	return nil
}
