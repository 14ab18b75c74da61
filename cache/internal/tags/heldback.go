package tags

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// HeldBackTag is a tag that has moved upstream, and whose stored image clients get in order to save a pull.
type HeldBackTag struct {
	Image  string    `json:"image"`
	Since  time.Time `json:"since"`
	Reason string    `json:"reason"`
}

type heldBack struct {
	since, last time.Time
	limit       *content.LimitedError
}

// heldBackFor is how long a tag is listed after its last rejection. It is several times fetch.MaxBackoff, so a tag in use stays listed.
const heldBackFor = 30 * time.Minute

// recordHeldBack records that a tag is served stale because of err, if that is a pull rate limit. Bulk and background work is meant to
// yield, so nobody needs to know about that.
func (t *Tags) recordHeldBack(ctx context.Context, req Request, err error) {
	limit, ok := errors.AsType[*content.LimitedError](err)
	isPullLimit := ok && limit.Of == content.LimitOnPulls
	yields := req.Urgency() >= content.Warming || content.RequesterOf(ctx).Bulk
	if !isPullLimit || req.Ref.Tag == "" || yields {
		return
	}
	now := t.policy.Now()
	next := heldBack{since: now, last: now, limit: limit}
	if was, ok := t.heldBack.Peek(req.Ref); ok && now.Sub(was.last) < heldBackFor {
		next.since = was.since
	}
	t.heldBack.Add(req.Ref, next)
}

// HeldBack implements cache.Cache.HeldBack.
func (t *Tags) HeldBack() (all []HeldBackTag) {
	for _, tag := range t.heldBack.Keys() {
		h, ok := t.heldBack.Peek(tag)
		if !ok || t.policy.Now().Sub(h.last) >= heldBackFor {
			continue
		}
		reason := "no pulls are left"
		if h.limit.Personal {
			reason = "its client's share is used up"
		} else if h.limit.Until.IsZero() {
			reason = "only the reserve is left"
		}
		all = append(all, HeldBackTag{tag.String(), h.since.UTC(), reason})
	}
	slices.SortFunc(all, func(a, b HeldBackTag) int { return cmp.Compare(a.Image, b.Image) })
	return all
}
