package cache

import (
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// The answer for a tag says why it is not what the registry names (Found.Reason). Clients get that as a warning.

var setHere = &content.Reason{Cause: content.TagSetHere}

// whyEarlier returns why a tag gives an image before the newest one. from is when it gives that.
func (c *Cache) whyEarlier(tag Ref, newest Digest, from time.Time) *content.Reason {
	if by := c.judgeDigest(c.recalls.Current.Load(), tag, newest); by != nil {
		return &content.Reason{Cause: content.NewerRecalled, Newest: newest, Detail: by.Reason}
	}
	return &content.Reason{Cause: content.NewerWaits, Newest: newest, Time: from}
}

// maxTold limits the memory for the reasons that other members have given.
const maxTold = 1 << 12

// rememberReason keeps the reason of another member's answer, which is used again while it is fresh.
func (c *Cache) rememberReason(tag Ref, a answer) {
	if a.Reason == nil {
		c.told.Remove(tag)
		return
	}
	c.told.Add(tag, a.Found)
}

// withToldReason returns a with the reason that another member has given for it.
func (c *Cache) withToldReason(tag Ref, a answer) answer {
	if a.Reason != nil || c.o.Owns == nil {
		return a
	}
	if told, ok := c.told.Peek(tag); ok && told.Digest == a.Digest && told.AsOf.Equal(a.AsOf) {
		a.Reason = told.Reason
	}
	return a
}
