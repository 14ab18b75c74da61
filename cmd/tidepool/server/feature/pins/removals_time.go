package pins

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cluster/membership"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
)

// A purge applies to what a member had fetched before it, so the member needs its time by its own clock. The record's time may be days off,
// and its sender may be gone. So the member asks how long ago the removal happened, which every member that has handled it knows.

const agesPath = "/removals/ages" // IDs → the ages of those that the member has handled

type ages = map[string]time.Duration

func (r *removals) answerAges(_ context.Context, ids []string) (ages, error) {
	known, now := ages{}, r.Now()
	for _, id := range ids {
		if h, ok := r.handled.Get(id); ok {
			known[id] = max(0, now.Sub(h.At))
		}
	}
	return known, nil
}

// timesOf returns when some removals happened, by their IDs. No time is in the future.
func (r *removals) timesOf(ctx context.Context, records []removal) map[string]time.Time {
	unknown, senders := map[string]bool{}, map[string]bool{}
	times := map[string]time.Time{}
	for _, x := range records {
		if x.From == r.Cluster.Self() && !x.At.After(r.Now()) {
			times[x.ID] = x.At
		} else {
			unknown[x.ID], senders[x.From] = true, true
		}
	}
	for _, wantsSenders := range []bool{true, false} { // a sender knows best, and a large cluster is spared a request to each member
		if len(unknown) == 0 {
			break
		}
		asked := r.Now() // the time of the responses could be later than a pull that followed the removal
		for id, age := range r.askAges(ctx, slices.Collect(maps.Keys(unknown)), func(member string) bool { return senders[member] == wantsSenders }) {
			times[id] = asked.Add(-age)
			delete(unknown, id)
		}
	}
	for _, x := range records {
		if unknown[x.ID] {
			times[x.ID] = r.Cluster.TimeOf(ctx, membership.Event{From: x.From, At: x.At}, r.Now)
		}
	}
	return times
}

// askAges returns the greatest age that some members report for each removal, which removes the least.
func (r *removals) askAges(ctx context.Context, ids []string, isAsked func(member string) bool) ages {
	answers, _ := shared.Gather(ctx, r.Cluster, r.Timing.MemberTimeout, func(ctx context.Context, member string, known *ages) error {
		if !isAsked(member) {
			return nil
		}
		return r.Cluster.Ask(ctx, member, agesPath, ids, known)
	})
	greatest := ages{}
	for _, known := range answers {
		for id, age := range known {
			greatest[id] = max(greatest[id], age)
		}
	}
	return greatest
}
