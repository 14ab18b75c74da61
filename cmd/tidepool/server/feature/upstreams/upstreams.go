// Package upstreams shows operators the state and the limits of registries, saves and shares these limits, and switches offline mode. It also
// lists the images that were deleted upstream, and connects the exchange of deltas with other instances.
package upstreams

import (
	"bytes"
	"context"
	"net/http"
	"slices"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cluster/membership"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
)

type service struct {
	feature.Base
	*feature.Host
	denials denials
}

// New makes the feature.
func New(h *feature.Host, _ *feature.Wiring) (feature.Feature, error) {
	s := &service{Host: h}
	h.Metrics.Upstreams, h.Metrics.Refusals = s.counted, refusals()
	return s, nil
}

// LimitsFile, in the data directory, has the known limits of upstreams.
const LimitsFile = "limits.json"

// Start saves the limits, and hears of those that other members have met.
func (s *service) Start() error {
	last := s.Live().Registries.Ledger()
	s.KeepState(LimitsFile, func() []byte {
		b := s.Live().Registries.Ledger()
		if bytes.Equal(b, last) {
			return nil
		}
		last = b
		return b
	})
	s.Cluster.Handle(membership.Limited, func(_ context.Context, e membership.Event) {
		if err := s.Live().Registries.HearLimit(e.Body); err != nil {
			s.Log.Named("cluster").Debug("cannot use a limit that another member reported", zap.String("member", e.From), zap.Error(err))
		}
	})
	return nil
}

func (s *service) Serve(l *feature.Live, r *feature.Routes) error {
	r.Admin.Offline, r.Admin.OfflineOfAll = l.Registries, func(req *http.Request, order any) any { return s.offlineMode(l, req, order) }
	r.Proxy.AnsweredBy = l.Registries.AnsweredBy
	r.Proxy.PullsLeft = l.Registries.PullsLeft
	r.Observe(s.denials.observe)
	if s.Cluster == nil {
		return nil
	}
	r.Members.Handle("POST "+permitPath, shared.Answer(l.Registries.Grant))
	among := func(v *membership.View) { l.Registries.Among(len(v.Members), s.askPermit) }
	among(s.Cluster.Gossip.View())
	r.Go(func(ctx context.Context) { s.Cluster.OnChange(ctx, among) })
	r.Go(func(ctx context.Context) {
		l.Registries.TellLimits(ctx, func(limit string, word []byte) {
			s.Cluster.Tell(membership.Event{Kind: membership.Limited, Of: limit, Body: word})
		})
	})
	return nil
}

// OfflineMode is the document GET /api/v1/offline.
type OfflineMode struct {
	Schema    int             `json:"schema"`
	Offline   bool            `json:"offline"`
	Upstreams map[string]bool `json:"upstreams"`
	Differ    []string        `json:"differ,omitempty"` // members with other settings
	Silent    []string        `json:"silent,omitempty"` // members that did not answer
}

// offlineMode returns the settings. An order that this member has carried out is passed on to the others.
func (s *service) offlineMode(l *feature.Live, req *http.Request, order any) OfflineMode {
	doc, method := OfflineMode{Schema: feature.Schema}, http.MethodGet
	doc.Offline, doc.Upstreams = l.Registries.Offline()
	if order != nil {
		method = req.Method
	}
	if s.IsAboutAll(req.Context(), feature.AllMembers) {
		s.AddOthers(req.Context(), method, feature.PathHere(req), order, &doc, mergeOffline)
	}
	return doc
}

func mergeOffline(doc *OfflineMode, others map[string]OfflineMode, silent []string) {
	doc.Silent = silent
	for member, other := range others {
		same := other.Offline == doc.Offline
		for name, offline := range doc.Upstreams {
			same = same && other.Upstreams[name] == offline
		}
		if !same {
			doc.Differ = append(doc.Differ, member)
		}
	}
	slices.Sort(doc.Differ)
}
