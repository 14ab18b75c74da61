package cache

import (
	"context"
	"time"

	"github.com/tidepool-oci/tidepool/cache/internal/hosted"
)

// FollowRecords makes tags follow the pins and rollbacks that other members hold, in addition to this cache's own.
func (c wiring) FollowRecords(r hosted.Records) { c.hosted.FollowRecords(r) }

// EachMissingPart calls fn for the parts of pinned and pushed images that are not on the disk, until fn returns false.
func (c wiring) EachMissingPart(fn func(p Pin, x Part) bool) { c.hosted.EachMissingPart(fn) }

// DropPushed is Drop for copies of pushed content that was deleted at another member. No tag keeps it.
func (c wiring) DropPushed(ctx context.Context, repo Ref, digests []Digest, upTo time.Time) error {
	return c.cleanup.DropPushed(ctx, repo, digests, upTo)
}
