package cache

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/system"
)

const (
	// checkTagsEvery is how often registries are asked whether they still have the tags that are in use.
	checkTagsEvery = 24 * time.Hour
	// checkedHint has the time of the last check, so that a server that is restarted each day checks too.
	checkedHint = "tags checked"
	// tagsAtOnce is how many tags one question to the other members has.
	tagsAtOnce = 1000
)

// checkTagsDaily finds tags that have vanished while no client asked for them, and those that are back, until ctx ends.
func (c *Cache) checkTagsDaily(ctx context.Context) {
	for system.Sleep(ctx, time.Hour) == nil {
		last, _ := time.Parse(time.RFC3339, c.Hint(checkedHint)) // zero if there was none
		if now := c.o.Now(); now.Sub(last).Abs() >= checkTagsEvery {
			c.LeaveHint(checkedHint, now.UTC().Format(time.RFC3339))
			c.checkTags(ctx)
		}
	}
}

// checkTags asks by HEAD, and changes no tag: a new digest would cost a pull.
func (c *Cache) checkTags(ctx context.Context) {
	unreachable := map[string]bool{}
	for _, tag := range c.tagsToCheck(ctx) {
		if unreachable[tag.Registry] || ctx.Err() != nil {
			continue
		}
		req := Request{Ref: tag, Spare: true}.WithUrgency(Revalidation).WithDirect()
		known := c.lookupTag(req)
		got, err := c.askResolve(ctx, req, Want{N: -1, Known: known.Digest})
		if err == nil && got.Body != nil {
			_ = got.Body.Close() // it is not needed
		}
		if (err == nil || errors.Is(err, ErrUnchanged)) && !got.Stale {
			c.recordReturned(tag)
		}
		c.recordIfVanished(req, known, err)
		unreachable[tag.Registry] = content.IsUnreachable(err)
	}
}

// tagsToCheck returns those tags of this member that have vanished, and those that are in use and were not confirmed for a day.
func (c *Cache) tagsToCheck(ctx context.Context) (all []Ref) {
	now, period, gone := c.o.Now(), c.vanishedPeriod(), c.vanished.view.Load().tags
	var old []Ref
	c.eachTag(tagPrefix, func(tag Ref, n tagRecord) {
		if _, isGone := gone[tag]; !isGone && now.Sub(n.asOf) >= checkTagsEvery {
			old = append(old, tag)
		}
	})
	old = slices.DeleteFunc(old, func(tag Ref) bool {
		return !c.canVanish(Request{Ref: tag}) || c.isPushed(Request{Ref: tag}) || !c.isOwner(tag)
	})
	for tags := range slices.Chunk(old, tagsAtOnce) {
		pulled, err := c.pulledAnywhere(ctx, tags)
		for i, tag := range tags {
			last := c.Pulled(tag)
			if err == nil {
				last = pulled[i]
			}
			if _, pinned := c.pinnedName(Request{Ref: tag}); pinned || !last.IsZero() && now.Sub(last) <= period {
				all = append(all, tag)
			}
		}
	}
	for tag := range gone {
		if c.isOwner(tag) {
			all = append(all, tag)
		}
	}
	return all
}
