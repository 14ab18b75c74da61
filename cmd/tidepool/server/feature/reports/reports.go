// Package reports counts the requests of clients: what was saved at upstreams and for whom, what failed, and who has stopped pulling.
package reports

import (
	"net/http"
	"path/filepath"
	"sync/atomic"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/metrics"
	"github.com/tidepool-oci/tidepool/proxy/admin"
)

type service struct {
	feature.Base
	*feature.Host
	saved    *metrics.Saved
	clients  *seenClients
	members  *memberTraffic
	failures failures

	fromUpstreams map[string]uint64 // bytes received, also from those that a reload has removed; guarded by members.mu
	forClients    atomic.Int64      // the part that clients have waited for
}

// New makes the feature.
func New(h *feature.Host, _ *feature.Wiring) (feature.Feature, error) {
	s := &service{Host: h, fromUpstreams: map[string]uint64{}}
	var err error
	if s.saved, err = metrics.NewSaved(s.ReadState(savedFile), s.Now); err != nil { // before Start, because the cache's own work may spend pulls
		s.Log.Warn("cannot read the saved counters; counting from 0", zap.String("file", filepath.Join(s.Config.Data, savedFile)), zap.Error(err))
	}
	h.OnPull = s.countSpent
	return s, nil
}

// The state files, in the data directory.
const (
	savedFile   = "saved.json"
	clientsFile = "clients.json"
	membersFile = "member-traffic.json"
)

// Start reads which clients the last process has seen, and begins to save the counters.
func (s *service) Start() (err error) {
	if s.clients, err = newSeenClients(s.ReadState(clientsFile)); err != nil {
		s.Log.Warn("cannot read which clients have pulled; starting over", zap.String("file", filepath.Join(s.Config.Data, clientsFile)), zap.Error(err))
	}
	s.Metrics.Saved = s.saved
	if s.members, err = newMemberTraffic(s.ReadState(membersFile), s.received, s.Now); err != nil {
		s.Log.Warn("cannot read the traffic between members; counting from 0", zap.String("file", membersFile), zap.Error(err))
	}
	s.KeepStatistics(membersFile, s.members.written)
	s.KeepStatistics(savedFile, s.saved.Written)
	s.KeepStatistics(clientsFile, s.clients.written)
	return nil
}

func (s *service) Serve(l *feature.Live, r *feature.Routes) error {
	r.ObserveUse(func(x *feature.Use) { s.count(l.Config.Networks, x) })
	r.ObserveUse(s.clients.add)
	r.ObserveUse(func(x *feature.Use) { s.failures.add(l.Config.Networks, x) })
	r.Handle("GET /api/v1/saved", s.Merged(feature.ThisMember, s.savedTraffic, mergeSaved))
	r.Handle("GET "+daysPath, s.Merged(feature.ThisMember, s.days, mergeDays))
	r.Handle("GET /api/v1/failures", s.Merged(feature.ThisMember, s.failures.report, mergeFailures))
	r.Handle("GET /api/v1/report", s.Merged(feature.AllMembers, s.report, s.mergeReport))
	r.Handle("GET /api/v1/clients", admin.Answered(http.StatusForbidden, s.missingClients))
	r.Members.Handle("GET "+memberClientsPath, admin.Answered(0, func(*http.Request) (memberClients, error) { return s.clients.report(), nil }))
	r.Members.Handle(recentErrorsPath, admin.Answered(0, func(*http.Request) (Failures, error) {
		return s.failures.matching(isRecentError), nil
	}))
	return nil
}
