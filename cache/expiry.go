package cache

import (
	"context"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/bounded"
	"github.com/tidepool-oci/tidepool/cache/internal/hosted"
	"github.com/tidepool-oci/tidepool/cache/internal/policy"
)

// This file has retention and garbage collection as a server needs them, and the records of use on which they rely.

type (
	// Expiry describes a run of retention and garbage collection: what has Expired, the old tags that are Kept, the Bytes that each Stage
	// frees, and what was Skipped.
	Expiry = hosted.Expiry
	// Expired is the Ref of a tag or an image that goes, by a Rule and in a Stage.
	Expired = hosted.Expired
	// KeptTag is an old tag that stays for a Reason.
	KeptTag = hosted.KeptTag
	// ExpireOptions say what Expire does.
	ExpireOptions = hosted.ExpireOptions
	// Space says what takes the space that pushes could use.
	Space = hosted.Space
)

// The stages of an Expiry.
const (
	ExpiresNow           = hosted.Now
	ExpiresAfterGrace    = hosted.AfterGrace
	ExpiresWithoutDryRun = hosted.WithoutDryRun
)

// Expire runs retention and garbage collection on this disk now.
func (c *Cache) Expire(ctx context.Context, o ExpireOptions) (Expiry, error) {
	return c.hosted.Expire(ctx, o)
}

// ExpiredTags returns the tags that this member of a cluster would delete, for the others' ExpireOptions, and the old ones that it keeps.
func (c *Cache) ExpiredTags(ctx context.Context) Expiry { return c.hosted.ExpiredTags(ctx) }

// ExpireInBucket is Expire for Options.Bucket.
func (c *Cache) ExpireInBucket(ctx context.Context, dryRun bool) (Expiry, error) {
	if c.o.Bucket == nil {
		return Expiry{}, nil
	}
	return c.o.Bucket.Expire(ctx, cacheForBucket{c}, dryRun)
}

// RulesChanged has retention and garbage collection run without waiting for their next turn.
func (c *Cache) RulesChanged() {
	c.hosted.RulesChanged()
	if c.o.Bucket != nil {
		c.o.Bucket.RulesChanged()
	}
}

// Space returns what takes the space that pushes could use.
func (c *Cache) Space() Space {
	space := c.hosted.Space()
	space.InUse = c.planner.RoomNeeded()
	return space
}

// UnusedBytes returns how many bytes the removal of pushed content that no tag and no manifest uses would free, by the reason.
func (c *Cache) UnusedBytes() map[Unused]int64 { return c.hosted.UnusedBytes() }

// Reclaimable returns how many of those bytes a push could take.
func (c *Cache) Reclaimable() int64 { return c.hosted.Reclaimable() }

// UntaggedBytes returns how many bytes only the images take that were pushed by digest alone.
func (c *Cache) UntaggedBytes() int64 { return c.hosted.UntaggedBytes() }

// PushRemedy returns what would free space on the disk or, with isCeiling, under Options.PushCeiling.
func (c *Cache) PushRemedy(isCeiling bool) string { return c.hosted.Remedy(isCeiling) }

// NeverExpires reports whether p has a replaced image that stays until it is deleted: see Options.KeepsReplaced.
func (c *Cache) NeverExpires(p Pin) bool { return c.hosted.NeverExpires(p) }

// TermOf returns how long the unused content of a pin stays, if it expires at all.
func (c *Cache) TermOf(p Pin) time.Duration { return c.hosted.TermOf(p).For }

// pulledEvery is the precision of a last pull.
const pulledEvery = time.Minute

// MarkPulled records that a client has asked for a tag, or for the digest of a manifest.
func (c *Cache) MarkPulled(name Ref) { c.MarkPulledBy(name, func() string { return "" }) }

// MarkPulledBy is MarkPulled with a description of the client, which says why retention keeps a tag.
//
// A digest is recorded under its own name, and retention looks up the manifests of each tag. That also works at a member which has only a
// copy, and knows none of the tags.
func (c *Cache) MarkPulledBy(name Ref, describeClient func() string) {
	mayHavePushes := !c.hosted.Empty() || c.o.Claims != nil || c.o.Bucket != nil
	if name.Tag == "" && !mayHavePushes {
		return
	}
	key := bounded.FingerprintOf(name)
	if c.pulled.IsActive(key) {
		return
	}
	c.pulled.Begin(key, pulledEvery)
	inBucket, isPushed := c.policy.InBucket(name.Registry), mayHavePushes && c.mayBePushed(name)
	if inBucket {
		c.o.Bucket.MarkPulled(name, describeClient(), cacheForBucket{c})
	}
	if name.Tag == "" && !isPushed {
		return
	}
	hasRetention := c.hosted.TagRule(name).DeletesTags()
	if name.Tag == "" {
		hasRetention = slices.ContainsFunc(c.o.rulesIn(name.Repository()), PushRule.DeletesTags)
	}
	at := c.o.Now()
	if hasRetention || isPushed { // If the clock is in doubt, a time that is too late deletes nothing.
		at = c.hosted.LatestNow()
	}
	c.catalog.MarkPulled(name, at, hasRetention)
	if isPushed {
		c.catalog.SetClient(name, describeClient(), at)
	}
}

// mayBePushed reports whether this disk, or that of another member, may have a tag or a digest as pushed content.
func (c *Cache) mayBePushed(name Ref) bool {
	if c.policy.InBucket(name.Registry) {
		return false
	}
	return c.policy.Hosted(name.Registry) || c.hosted.IsPushed(name) || name.Tag == "" && c.hosted.IsFromHere(name) || c.hasPushesElsewhere(name)
}

func (c *Cache) hasPushesElsewhere(repo Ref) bool {
	return c.o.HasPushes != nil && c.o.HasPushes(repo.Repository())
}

// Pulled returns when a client last asked this cache for a tag or a pushed digest, to the minute; zero: it is not known.
func (c *Cache) Pulled(name Ref) time.Time { return c.catalog.Pulled(name) }

// LastClient returns the description of the last client that has asked this member for a pushed tag or digest, and when it did.
func (c *Cache) LastClient(name Ref) (client string, at time.Time) { return c.catalog.Client(name) }

// PullsRecordedFor returns how far back the records of pulls are complete.
func (c *Cache) PullsRecordedFor() time.Duration { return c.cleanup.Pulls.Span() }

// LimitPullRecords takes over another member's PullsRecordedFor, if that is shorter.
func (c *Cache) LimitPullRecords(span time.Duration) { c.cleanup.Pulls.Limit(span) }

// keepPulled keeps an image longer that was pulled by its digest, see hosted.Store.KeepPulled.
func (c *Cache) keepPulled(ctx context.Context, req Request) {
	switch {
	case req.Caller != "":
	case content.RequesterOf(ctx).Purpose == content.ToInspect: // such as a backup, which would otherwise keep everything forever
	case c.policy.InBucket(req.Ref.Registry):
		if req.Ref.Kind == KindManifest && !req.Ref.Digest.IsZero() {
			c.o.Bucket.KeepPulled(req.Ref, cacheForBucket{c})
		}
	default:
		c.hosted.KeepPulled(ctx, req.Ref)
		isPull := policy.IsForClient(req) && !req.Asking
		if isPull && c.hosted.IsMergedIntoDeleted(req.Ref) && (c.o.Claims == nil || c.o.Claims.Owns(req.Ref.Repository())) {
			c.keepFound(ctx, req.Ref)
		}
	}
}

// keepProbed keeps a manifest that a HEAD request has found by its digest, if that may be all there is to a push. Runtimes only pull that
// way, and the requests of members and of tidepool's commands, such as delete, must not bring a deleted image back.
func (c *Cache) keepProbed(ctx context.Context, req Request) {
	isFromClient := policy.IsForClient(req) && req.Urgency() == Interactive
	isLookup := req.Asking || content.RequesterOf(ctx).Purpose == content.ToInspect
	image := req.Ref
	switch {
	case image.Kind != KindManifest || !isFromClient || req.Runtime || isLookup:
	case c.policy.InBucket(image.Registry):
		c.o.Bucket.KeepFound(image, cacheForBucket{c})
	case c.o.Claims == nil || c.policy.Hosted(image.Registry) || c.o.Claims.Owns(image.Repository()):
		c.keepFound(ctx, image)
	case c.o.FoundElsewhere != nil && c.hasPushesElsewhere(image) && (!c.hosted.Has(image) || c.hosted.IsAboutToExpire(image)):
		c.o.FoundElsewhere(ctx, image)
	}
}

// KeepFound keeps the image of a deleted tag that a client has found at another member, if this member answers for its repository.
func (c *Cache) KeepFound(ctx context.Context, image Ref) {
	if c.o.Claims.Owns(image.Repository()) {
		c.keepFound(ctx, image)
	}
}

func (c *Cache) keepFound(ctx context.Context, image Ref) {
	if err := c.hosted.KeepFound(ctx, image); err != nil {
		c.log.Warn("cannot keep an image that a push may rely on", zap.Stringer("image", image), zap.Error(err))
	}
}
