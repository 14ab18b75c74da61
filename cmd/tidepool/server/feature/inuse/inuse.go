// Package inuse connects what package cache does for images in use with the configuration and with the other members, and reports how
// many of those images would survive an outage of their registries.
package inuse

import (
	"context"
	_ "embed"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

type service struct {
	feature.Base
	*feature.Host

	records  atomic.Pointer[sharedRecords] // nil before Start, when the cache already runs
	inBucket listsInBucket
}

// New makes the feature.
func New(h *feature.Host, w *feature.Wiring) (feature.Feature, error) {
	s := &service{Host: h}
	completes := func() bool { return h.Live().Config.CompletesImages() }
	w.Cache.InUse = &cache.InUseOptions{
		Complete: completes, Prefetch: func() bool { return h.Live().Config.InUse.Prefetch && completes() }, HasPulls: s.hasPulls,
		IsPrivate: h.Visibility.IsPrivate, HasNoUsers: func() bool { return !h.Live().Config.AdmitsToPrivateImages() },
		CheckBlobs: func(ctx context.Context, blob content.Ref) error { return h.Live().Registries.CheckBlobs(ctx, blob) },
	}
	w.Cache.Listed = s.mayBeListed
	if h.Config.Cluster.On() {
		w.Cache.InUse.Peers = s
	}
	return s, nil
}

// hasPulls reports whether at least half of each known pull rate limit of a registry is left.
func (s *service) hasPulls(registry string) bool {
	isLow := func(a upstream.AccountStats) bool {
		return a.Limit >= 0 && 2*a.Remaining < a.Limit || !a.Blocked.IsZero()
	}
	for _, u := range s.Live().Registries.Stats() {
		for _, e := range u.Endpoints {
			if u.Registry == registry && slices.ContainsFunc(e.Accounts, isLow) {
				return false
			}
		}
	}
	return true
}

// Start shares the records with the other members.
func (s *service) Start() error {
	records, failures := s.Store.InUse().Lists()
	s.records.Store(shareRecords(s, records))
	s.Lists.ShareAs(failures, "failed-pulls")
	s.Lists.ShareAs(s.Store.RouteList(), "routes")
	s.Metrics.InUse = s.counted
	if s.Cluster != nil {
		s.Go(s.followMembers)
	}
	return nil
}

//go:embed openapi.yaml
var description string

func (s *service) Serve(l *feature.Live, r *feature.Routes) error {
	r.Describe(description, Lists{}, ListOrder{}, ListReplaced{})
	s.serveMembers(r.Members)
	s.serveLists(l, r)
	if s.Live() != l { // a reload may have changed the options, or repaired the credentials
		r.Begin(s.Store.InUse().RecheckAll)
	}
	return nil
}

var _ feature.ClusterStatus = (*service)(nil)

func (s *service) StatusQuestions() shared.Questions {
	return shared.Questions{reportPath: reportRequest{s.RingID()}}
}

// Status returns the report for the whole cluster.
func (s *service) Status(ctx context.Context) any {
	report, ok := s.Store.InUse().Report(ctx, 0)
	if !ok {
		return nil
	}
	if s.Cluster != nil {
		others, silent := feature.StatusAnswers[*cache.InUseReport](ctx, reportPath)
		for member, other := range others {
			if other == nil {
				silent = append(silent, member)
			} else {
				report.Add(*other)
			}
		}
		report.Silent = shared.Union(slices.DeleteFunc(silent, func(member string) bool { return !s.Cluster.IsThere(member) }))
	}
	if report.InUse+report.Evicted == 0 && len(report.Silent) == 0 {
		return nil
	}
	report.AtRisk = slices.Clone(report.AtRisk) // the cache reuses its report
	s.explainCompletionOff(&report)
	if !feature.MayShowClients(ctx) {
		s.hidePrivateNames(&report)
	}
	return &report
}

// explainCompletionOff names the setting that has turned completion off, because an operator may have set it for another purpose.
func (s *service) explainCompletionOff(report *cache.InUseReport) {
	setting := s.Live().Config.CompletionOffBy()
	for i, risk := range report.AtRisk {
		if risk.Reason == cache.CompletionOff && setting != "" {
			report.AtRisk[i].Advice = setting + " turns completion off: " + risk.Advice
		}
	}
}

// hidePrivateNames leaves only the registry of the images that clients pull with their own credentials.
func (s *service) hidePrivateNames(report *cache.InUseReport) {
	for i, risk := range report.AtRisk {
		if registry, _, _ := strings.Cut(risk.Image, "/"); s.Live().Upstream(registry).Callers > 0 {
			report.AtRisk[i].Image = registry + "/(hidden)"
			report.AtRisk[i].Detail = ""
		}
	}
}

// scrapedEvery limits how often a member's metrics lead to questions to all others.
const scrapedEvery = time.Minute

// counted returns the report for this member's metrics, so that each image is counted once.
func (s *service) counted() *cache.InUseReport {
	var maxAge time.Duration
	if s.Cluster != nil {
		maxAge = scrapedEvery
	}
	return s.ownReport(s.Ends, maxAge)
}

func (s *service) ownReport(ctx context.Context, maxAge time.Duration) *cache.InUseReport {
	if report, ok := s.Store.InUse().Report(ctx, maxAge); ok {
		return &report
	}
	return nil
}
