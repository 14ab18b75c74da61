package pins

import (
	"cmp"
	"context"
	"fmt"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster/membership"
)

// Members of 1.7.0 know removals only as gossip events. This file translates in both directions, so that a cluster can roll from that version.

// isRecorded is the body of an event that also has a record. Members of 1.7.0 ignore it.
const isRecorded = "recorded"

func (r *removals) followEvents() {
	for _, kind := range []membership.EventKind{membership.Purged, membership.Dropped, membership.Unpinned} {
		r.Cluster.Handle(kind, r.recordEvent)
	}
}

// sendEvents also runs while no member of 1.7.0 is there, because one may be away.
func (r *removals) sendEvents(x removal) {
	tell := func(e membership.Event) {
		e.Body = []byte(isRecorded)
		r.Cluster.Tell(e)
	}
	for _, scope := range x.Purged {
		tell(membership.Event{Kind: membership.Purged, Ref: scope, AsOf: x.At})
	}
	for _, o := range x.Dropped {
		e := membership.Event{Kind: membership.Dropped, Ref: o.Repo, Digests: o.Digests, AsOf: x.At}
		if o.IsPushed {
			e.Of = cache.PushOwner
		}
		tell(e)
	}
	for _, u := range x.Unpinned {
		tell(membership.Event{Kind: membership.Unpinned, Ref: u.Ref, Of: u.Owner, AsOf: u.UpTo})
	}
}

// recordEvent makes a record for an event that has none. All members make the same one.
func (r *removals) recordEvent(_ context.Context, e membership.Event) {
	if string(e.Body) == isRecorded {
		return
	}
	x := removal{ID: fmt.Sprint(e.From, "@", e.At.UnixNano()), From: e.From, At: cmp.Or(e.AsOf, e.At).UTC()}
	switch e.Kind {
	case membership.Purged:
		x.Purged = []content.Ref{e.Ref}
	case membership.Dropped:
		x.Dropped = []dropOrder{{Repo: e.Ref, Digests: e.Digests, IsPushed: e.Of == cache.PushOwner}}
	default:
		x.Unpinned = []unpinning{{e.Of, e.Ref, x.At}}
	}
	_, _ = r.records.Merge(x) // package membership has checked the event
}
