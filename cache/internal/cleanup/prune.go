package cleanup

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/catalog"
	"github.com/tidepool-oci/tidepool/cache/internal/permission"
	"github.com/tidepool-oci/tidepool/cache/internal/policy"
)

// The metadata of stored content is always kept. That of other content is limited by age and by number, so that the database follows
// what is stored rather than what was ever pulled. Denials, deletions and first-seen times have files of their own, and the digests of
// frozen tags and the records of pushed tags are exempt.

const (
	// RecordTTL is the age at which the metadata for content that is not stored is deleted. Any use would have renewed it.
	RecordTTL = 90 * 24 * time.Hour
	// pruneAfterEvictions is the least number of evicted files that is worth a pass before the daily one.
	pruneAfterEvictions = 20_000
)

// HistoryLimits are the numbers of records that are kept about content that is not stored.
type HistoryLimits struct{ Tags, Permissions int }

// DefaultHistory are the limits of the regular passes.
var DefaultHistory = HistoryLimits{Tags: 20_000, Permissions: 100_000}

// keepPruned prunes daily and whenever the disk has turned over, until ctx ends. The disk must have been scanned.
func (c *Cleaner) keepPruned(ctx context.Context) {
	for {
		evicted := c.disk.Sums().Evicted
		c.Prune(ctx, DefaultHistory)
		for range Interval / time.Minute {
			if system.Sleep(ctx, time.Minute) != nil {
				return
			}
			if now := c.disk.Sums(); now.Evicted-evicted >= uint64(max(pruneAfterEvictions, now.Entries)) {
				break
			}
		}
	}
}

// Prune makes one pass over the metadata and the saved grants.
func (c *Cleaner) Prune(ctx context.Context, limits HistoryLimits) {
	p := pruning{
		c:                c,
		now:              c.pins.EarliestNow(),
		oldestTag:        c.oldestToKeep(ctx, catalog.TagPrefix, limits.Tags),
		oldestPermission: c.oldestToKeep(ctx, permission.AccessPrefix, limits.Permissions),
	}
	c.metadata.Prune(ctx, p.keeps)
	c.callers.Prune()
}

// oldestToKeep returns the time of the nth newest record under prefix whose content is not stored, or zero if there are fewer.
func (c *Cleaner) oldestToKeep(ctx context.Context, prefix string, n int) time.Time {
	var times []int64
	trim := func() {
		slices.Sort(times)
		times = slices.Delete(times, 0, len(times)-n)
	}
	c.metadata.Scan(prefix, func(key string, value []byte) bool {
		if about, at, ok := Subject(key, value); ok && !c.disk.Holds(about) {
			times = append(times, at.UnixNano())
		}
		if len(times) == 2*n {
			trim()
		}
		return ctx.Err() == nil
	})
	if len(times) < n {
		return time.Time{}
	}
	trim()
	return time.Unix(0, times[0])
}

// pruning is one pass over the metadata.
type pruning struct {
	c                                *Cleaner
	now, oldestTag, oldestPermission time.Time
}

func (p pruning) keeps(key string, value []byte) bool {
	c := p.c
	about, at, ok := Subject(key, value)
	if !ok {
		return false
	}
	if key == catalog.CoverageKey || !about.IsZero() && c.disk.Holds(about) {
		return true
	}
	isExpired := p.now.Sub(at) >= RecordTTL
	if strings.HasPrefix(key, permission.AccessPrefix) {
		return !isExpired && (!at.Before(p.oldestPermission) || p.isBlobInMemory(about))
	}
	if !isExpired && !at.Before(p.oldestTag) {
		return true
	}
	name, isName := catalog.NameOf(key)
	switch {
	case !isName:
		return !isExpired
	case name.Kind != content.KindManifest:
		return false
	case name.Tag == "": // a pull by digest
		return !isExpired || c.pins.IsFromHere(name)
	case c.pins.IsPushed(name), p.now.Sub(at) < c.pins.TagRule(name).Keep && c.policy.Hosted(name.Registry):
		return true // retention needs its last pull, also if other members have the tag
	case strings.HasPrefix(key, catalog.TagPrefix) && c.policy.ConfiguredAging(name).Fresh == policy.Forever && !c.policy.InBucket(name.Registry):
		return true // or the registry could replace the image
	}
	return !isExpired && !p.isOldOneOff(name)
}

// isBlobInMemory reports whether a permission is for a blob that is still served from memory. Manifests need no such exception, because
// a request writes them to the disk again.
func (p pruning) isBlobInMemory(d Digest) bool {
	doc, ok := p.c.store.Memory.Get(d)
	return ok && doc.MediaType == ""
}

// isOldOneOff reports whether a tag has never moved, is not stored, and was last used before the tags that are kept.
func (p pruning) isOldOneOff(tag Ref) bool {
	c := p.c
	rule := c.pins.TagRule(tag)
	hasRetention := rule.Newest > 0 || rule.Keep > 0 // which needs the last pull at every member
	if hasRetention || c.policy.HostedOrInBucket(tag.Registry) {
		return false
	}
	versions := c.catalog.History(tag) // its key sorts after the tag's other records, so it is deleted last
	if len(versions) != 1 || c.disk.Holds(versions[0].Digest) || c.policy.ConfiguredAging(tag).Keep {
		return false
	}
	known, _ := c.catalog.Tag(Request{Ref: tag})
	return known.AsOf.Before(p.oldestTag) && c.catalog.Pulled(tag).Before(p.oldestTag)
}

// Subject is catalog.Subject for permission records too.
func Subject(key string, value []byte) (d Digest, at time.Time, ok bool) {
	if !strings.HasPrefix(key, permission.AccessPrefix) {
		return catalog.Subject(key, value)
	}
	x, ok := permission.ParseConfirmation(key, value)
	return x.Ref.Digest, x.At, ok
}
