package cluster

import (
	"context"
	"slices"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/waiting"
	"github.com/tidepool-oci/tidepool/cluster/membership"
)

// isForPin reports whether a request is for pinned content. Pins apply only to requests with tidepool's own credentials.
func (r *Router) isForPin(ctx context.Context, q peerRequest) bool {
	isPlain := !q.ref.Mutable() && content.CallerOf(ctx) == ""
	return isPlain && r.IsPinned != nil && r.IsPinned(q.ref)
}

// fetchPinned gets pinned content. Any member may have it, so all are asked as soon as the usual way is slow or fails.
func (r *Router) fetchPinned(ctx context.Context, v *membership.View, q peerRequest) (content.Answer, error) {
	usualWay := func(ctx context.Context) (content.Answer, error) { return r.fetch(ctx, v, q) }
	askEveryone := func(ctx context.Context) (content.Answer, error) { return r.askEveryone(ctx, v, q) }
	a, err := waiting.Hedge(ctx, slowRegistry, usualWay, askEveryone)
	if err != nil && !content.IsUnreachable(err) { // a pin also outlives a deletion or a denial
		if pinned, e := askEveryone(ctx); e == nil {
			return pinned, nil
		}
	}
	return a, err
}

// askEveryone asks all other members for stored content, beginning with the owners of its repository, who hold most pins.
func (r *Router) askEveryone(ctx context.Context, v *membership.View, q peerRequest) (content.Answer, error) {
	members := v.Ring.Owners(KeyOf(q.ref.Repository()), maxPushHolders)
	likely := len(members)
	members = slices.Clone(members)
	for _, m := range v.Members {
		if !isAmong(members[:likely], m.Name) {
			members = append(members, m)
		}
	}
	for some := range slices.Chunk(without(members, v.Self), askAtOnce) {
		if a, err := r.askDuringOutage(ctx, some, q); err == nil || ctx.Err() != nil {
			return a, err
		}
	}
	return content.Answer{}, content.ErrNotHeld
}
