package resolver

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/catalog"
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
func (r *Resolver) checkTagsDaily(ctx context.Context) {
	for system.Sleep(ctx, time.Hour) == nil {
		last, _ := time.Parse(time.RFC3339, r.catalog.Hint(checkedHint)) // zero if there was none
		if now := r.o.Now(); now.Sub(last).Abs() >= checkTagsEvery {
			r.catalog.LeaveHint(checkedHint, now.UTC().Format(time.RFC3339))
			r.checkTags(ctx)
		}
	}
}

// checkTags asks by HEAD, and changes no tag: a new digest would cost a pull.
func (r *Resolver) checkTags(ctx context.Context) {
	unreachable := map[string]bool{}
	for _, tag := range r.tagsToCheck(ctx) {
		if unreachable[tag.Registry] || ctx.Err() != nil {
			continue
		}
		req := Request{Ref: tag, Spare: true}.WithUrgency(content.Revalidation).WithDirect()
		known := r.store.Known(req)
		got, err := r.store.Resolve(req.Context(ctx), tag, content.Want{N: -1, Known: known.Digest})
		if err == nil && got.Body != nil {
			_ = got.Body.Close() // it is not needed
		}
		if (err == nil || errors.Is(err, content.ErrUnchanged)) && !got.Stale {
			r.recordReturned(tag)
		}
		r.RecordIfVanished(req, known, err)
		unreachable[tag.Registry] = content.IsUnreachable(err)
	}
}

// tagsToCheck returns those tags of this member that have vanished, and those that are in use and were not confirmed for a day.
func (r *Resolver) tagsToCheck(ctx context.Context) (all []Ref) {
	now, period, gone := r.o.Now(), r.vanishedPeriod(), r.vanished.view.Load().tags
	var old []Ref
	r.catalog.EachTag(Ref{}, func(tag Ref, n catalog.Tag) {
		if _, isGone := gone[tag]; !isGone && now.Sub(n.AsOf) >= checkTagsEvery {
			old = append(old, tag)
		}
	})
	old = slices.DeleteFunc(old, func(tag Ref) bool {
		return !r.canVanish(Request{Ref: tag}) || r.isPushed(Request{Ref: tag}) || !r.isOwner(tag)
	})
	for tags := range slices.Chunk(old, tagsAtOnce) {
		pulled, err := r.o.PulledAnywhere(ctx, tags)
		for i, tag := range tags {
			last := r.catalog.Pulled(tag)
			if err == nil {
				last = pulled[i]
			}
			if _, pinned := r.pinnedName(Request{Ref: tag}); pinned || !last.IsZero() && now.Sub(last) <= period {
				all = append(all, tag)
			}
		}
	}
	for tag := range gone {
		if r.isOwner(tag) {
			all = append(all, tag)
		}
	}
	return all
}
