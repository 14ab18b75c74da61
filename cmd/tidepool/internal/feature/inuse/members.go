package inuse

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/system"
	"github.com/tidepool-oci/tidepool/cluster"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/shared"
)

const (
	surveyPath = "/in-use/survey" // cache.InUseQuestion → cache.InUseReply
	fetchPath  = "/in-use/fetch"  // cache.InUseOrder → cache.InUseProblem
	reportPath = "/in-use/report" // → cache.InUseReport, or null
)

func (s *service) serveMembers(mux *http.ServeMux) {
	images := s.Store.InUse()
	mux.Handle("POST "+surveyPath, shared.Answer(func(_ context.Context, q cache.InUseQuestion) (cache.InUseReply, error) {
		return images.Answer(q), nil
	}))
	mux.Handle("POST "+fetchPath, shared.Answer(func(ctx context.Context, o cache.InUseOrder) (cache.InUseProblem, error) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(s.Ends, cancel)() // a shutdown does not wait for it
		return images.Fetch(ctx, o), nil
	}))
	mux.Handle("POST "+reportPath, shared.Answer(func(ctx context.Context, _ struct{}) (*cache.InUseReport, error) {
		return s.ownReport(ctx, 0), nil
	}))
}

// Survey asks the other members what they have. Those that have left have nothing.
func (s *service) Survey(ctx context.Context, q cache.InUseQuestion) ([]cache.InUseReply, bool) {
	replies, silent := shared.AskAll[cache.InUseReply](ctx, s.Cluster, shared.Timeout, surveyPath, q)
	return slices.Collect(maps.Values(replies)), !slices.ContainsFunc(silent, s.Cluster.IsThere)
}

// fetchTimeout is enough for a large layer on a slow link. A download that takes longer is resumed by the next attempt.
const fetchTimeout = time.Hour

// Fetch has the owner of a part fetch it.
func (s *service) Fetch(ctx context.Context, o cache.InUseOrder) (problem cache.InUseProblem, err error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	owners := s.ownersOf(o.Part, 1)
	if len(owners) == 0 {
		return problem, errors.New("no member is ready")
	}
	err = s.Cluster.Ask(ctx, owners[0].Name, fetchPath, o, &problem)
	return problem, err
}

// nearOwners is the owner of a part, and the two members that it asks before the registry.
const nearOwners = 3

// IsNear reports whether a request for a part would find it at this member.
func (s *service) IsNear(part content.Ref) bool {
	return slices.ContainsFunc(s.ownersOf(part, nearOwners), func(m cluster.Member) bool { return m.Name == s.Cluster.Name })
}

func (s *service) ownersOf(part content.Ref, n int) []cluster.Member {
	return s.Cluster.Gossip.View().Ring.Owners(cluster.KeyOf(part), n)
}

// rebalanced is how long after a change of the members most content has moved. Before that, it would be fetched again needlessly.
const rebalanced = time.Minute

// followMembers has the images checked again after the members have changed, until ctx ends.
func (s *service) followMembers(ctx context.Context) {
	s.Cluster.OnChange(ctx, func(*cluster.View) {
		if system.Sleep(ctx, rebalanced) == nil {
			s.Store.InUse().RecheckAll()
		}
	})
}
