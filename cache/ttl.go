package cache

import "time"

// TTL returns for how long a tag is served without revalidation, which is zero for a pushed one.
func (c *Cache) TTL(tag Ref) time.Duration {
	if _, isPushed := c.hosted.Tag(tag); isPushed || c.policy.HostedOrInBucket(tag.Registry) {
		return 0
	}
	return c.policy.Aging(tag).Fresh
}

// UpstreamTTL returns the TTL that a central cache has reported for a tag, or content.NoTTL.
func (c *Cache) UpstreamTTL(tag Ref) time.Duration { return c.policy.UpstreamTTL(tag) }
