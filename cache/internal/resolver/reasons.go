package resolver

import (
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// The answer for a tag says why it is not what the registry names (Found.Reason). Clients get that as a warning.

// whyEarlier returns why a tag gives an image before the newest one. from is when it gives that.
func (r *Resolver) whyEarlier(tag Ref, newest Digest, from time.Time) *content.Reason {
	if by := r.judgeDigest(r.recalls.Current.Load(), tag, newest); by != nil {
		return &content.Reason{Cause: content.NewerRecalled, Newest: newest, Detail: by.Reason}
	}
	return &content.Reason{Cause: content.NewerWaits, Newest: newest, Time: from}
}

// maxTold limits the memory for the reasons that other members have given.
const maxTold = 1 << 12

// RememberReason keeps the reason of another member's answer, which is used again while it is fresh.
func (r *Resolver) RememberReason(tag Ref, a Answer) {
	if a.Reason == nil {
		r.told.Remove(tag)
		return
	}
	r.told.Add(tag, Answer{Desc: a.Desc, AsOf: a.AsOf, Reason: a.Reason})
}

// withToldReason returns a with the reason that another member has given for it.
func (r *Resolver) withToldReason(tag Ref, a Answer) Answer {
	if a.Reason != nil || r.o.Owns == nil {
		return a
	}
	if told, ok := r.told.Peek(tag); ok && told.Digest == a.Digest && told.AsOf.Equal(a.AsOf) {
		a.Reason = told.Reason
	}
	return a
}
