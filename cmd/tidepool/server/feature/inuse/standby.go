package inuse

import (
	"context"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// These methods tell the cache where the second copies of images in use belong.

// IsStandby reports whether this member follows the owner of a part, which puts it in another zone if there is one.
func (s *service) IsStandby(part content.Ref) bool {
	owners := s.ownersOf(part, 2)
	return len(owners) == 2 && owners[1].Name == s.Cluster.Name
}

// IsSettled reports whether no member has just left the ring.
func (s *service) IsSettled() bool { return s.Cluster.IsSettled() }

// HasAllMembers reports whether the ring is as large as before the start.
func (s *service) HasAllMembers() bool { return s.Cluster.HasAllMembers() }

// CopyRate returns cluster.repair_rate.
func (s *service) CopyRate() int64 { return s.Cluster.Router.RepairRate }

// HaveTwoCopies asks the owner and the standby of each part, and the keepers of pushed ones, whether they can serve it.
func (s *service) HaveTwoCopies(ctx context.Context, parts []content.Ref) []bool {
	positions := map[string][]int{}
	for i, part := range parts {
		var names []string
		if s.Cluster.Claims.HasPushes(part) {
			names = s.Cluster.Claims.Order(part.Repository())
		}
		for _, m := range s.ownersOf(part, 2) {
			names = append(names, m.Name)
		}
		for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
			positions[name] = append(positions[name], i)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, s.Timing.MemberTimeout)
	defer cancel()
	copies := make([]atomic.Int32, len(parts))
	var requests errgroup.Group
	requests.SetLimit(ownersAtOnce)
	for member, at := range positions {
		requests.Go(func() error {
			var q cache.InUseQuestion
			for _, i := range at {
				q.Parts = append(q.Parts, parts[i])
			}
			var reply cache.InUseReply
			if member == s.Cluster.Name {
				reply = s.Store.InUse().Answer(q)
			} else if err := s.Cluster.Ask(ctx, member, surveyPath, q, &reply); err != nil {
				return err
			}
			for k, found := range reply[:min(len(reply), len(at))] {
				if found.Servable {
					copies[at[k]].Add(1)
				}
			}
			return nil
		})
	}
	_ = requests.Wait() // a silent member has no copies
	result := make([]bool, len(parts))
	for i := range copies {
		result[i] = copies[i].Load() >= 2
	}
	return result
}
