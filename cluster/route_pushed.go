package cluster

import (
	"context"
	"errors"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// This file finds digests that were pushed or imported under an upstream's name. The ring does not say where they are stored.

// askKeepers looks for a digest before its registry is asked, as a single server does. Only the digest's owner does so, and relaying and
// zones work as for any other content. It skips a slow keeper, because the registry may have the content.
func (r *Router) askKeepers(ctx context.Context, q peerRequest) (a content.Answer, ok bool) {
	if q.ref.Mutable() || !r.claims.HasPushes(q.ref) {
		return a, false
	}
	keepers := r.claims.protocol.Keepers(q.ref)
	return q.asPushed(askByOpening(q, func(q peerRequest) (content.Answer, error) { return r.askAllStored(ctx, keepers, q) }))
}

// awaitKeepers looks again after the registry has failed, and now waits for slow members.
func (r *Router) awaitKeepers(ctx context.Context, q peerRequest, failure error) (a content.Answer, ok bool) {
	isFailure := content.IsAbsent(failure) || content.IsUnreachable(failure) && !errors.Is(failure, content.ErrMembersMissing)
	if !isFailure || q.ref.Mutable() || !r.claims.HasPushes(q.ref) {
		return a, false
	}
	return q.asPushed(r.claims.findPart(ctx, q, false))
}

// asPushed reports whether a keeper's response stands in for the registry's. A background check of the registry's own content needs the
// registry, which alone can renew or end the permission.
func (q peerRequest) asPushed(a content.Answer, err error) (content.Answer, bool) {
	isBackgroundCheck := q.resolve && q.urgency != content.Interactive
	if err != nil || a.Local || !isBackgroundCheck {
		return a, err == nil
	}
	if a.Body != nil {
		_ = a.Body.Close() // it is not needed
	}
	return content.Answer{}, false
}

// qualify adds to a failure how far it can be relied on.
func (r *Router) qualify(q peerRequest, failed content.Answer) content.Answer {
	isTagOwner := q.ref.Mutable() && failed.Via == "" // the only member that hears of a push before it is acknowledged
	failed.Volatile = !isTagOwner && r.claims.mayHavePushes(q.ref.Registry)
	if !q.ref.Mutable() {
		failed.Local = r.claims.HasPushes(q.ref) && r.claims.protocol.HasLostKeepers(q.ref)
	}
	return failed
}
