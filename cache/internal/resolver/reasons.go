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
