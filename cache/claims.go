package cache

import "github.com/tidepool-oci/tidepool/cache/internal/hosted"

// What the members of a cluster need to agree on pushed content. Package cluster implements Claims.
type (
	Claims  = hosted.Claims
	Change  = hosted.Change
	Replica = hosted.Replica
	Entries = hosted.Entries
	Version = hosted.Version
)

// Replica returns the pushed content of this cache, as the members of a cluster exchange it.
func (c *Cache) Replica() *Replica { return c.hosted.Replica() }
