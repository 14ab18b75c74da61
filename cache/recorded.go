package cache

import (
	"github.com/tidepool-oci/tidepool/cache/internal/hosted"
)

// PinRecords are the pins and rollbacks of all members.
type PinRecords = hosted.Records

// FollowRecords makes tags follow the pins and rollbacks that other members hold, in addition to this cache's own.
func (c *Cache) FollowRecords(r hosted.Records) { c.hosted.FollowRecords(r) }

// EachMissingPart calls fn for the parts of pinned and pushed images that are not on the disk, until fn returns false.
func (c *Cache) EachMissingPart(fn func(p Pin, x Part) bool) { c.hosted.EachMissingPart(fn) }

// ForgetRolledBack drops what the registry has named for a tag whose rollback begins or ends, so that the next pull asks the registry, and
// does not get the unwanted image if that fails. The records of images in use are shared by all members, so they are only changed while
// the rollback is in force: later they may already have the fixed image.
func (c *Cache) ForgetRolledBack(tag Ref, isInForce bool) {
	c.permissions.Tags.Forget(Request{Ref: tag})
	if isInForce {
		c.inUse.RecordRollback(tag)
	}
}
