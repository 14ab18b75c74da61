package tags

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/catalog"
)

const (
	// checkTagsEvery is how often registries are asked whether they still have the tags that are in use.
	checkTagsEvery = 24 * time.Hour
	// checkedHint has the time of the last check, so that a server that is restarted each day checks too.
	checkedHint = "tags checked"
	// tagsAtOnce is how many tags one question to the other members has.
	tagsAtOnce = 1000
	// samplesPerRepo is how many of a repository's occasionally used tags are checked. A few reveal that a vendor has removed its images.
	samplesPerRepo = 3
	// checkPause is the time between two requests.
	checkPause = time.Second
)

// checkTagsDaily finds tags that have vanished while no client asked for them, and those that are back, until ctx ends.
func (v *Vanished) checkTagsDaily(ctx context.Context) {
	for system.Sleep(ctx, time.Hour) == nil {
		last, _ := time.Parse(time.RFC3339, v.catalog.Hint(checkedHint)) // zero if there was none
		if now := v.policy.Now(); now.Sub(last).Abs() >= checkTagsEvery {
			v.catalog.LeaveHint(checkedHint, now.UTC().Format(time.RFC3339))
			v.checkTags(ctx)
		}
	}
}

// checkTags asks by HEAD, and changes no tag: a new digest would cost a pull.
func (v *Vanished) checkTags(ctx context.Context) {
	unreachable := map[string]bool{}
	for _, tag := range v.tagsToCheck(ctx) {
		if unreachable[tag.Registry] || system.Sleep(ctx, checkPause) != nil {
			continue
		}
		req := Request{Ref: tag, Spare: true}.WithUrgency(content.Revalidation).WithDirect()
		known := v.records.Known(req)
		got, err := v.fetcher.Resolve(ctx, req, content.Want{N: -1, Known: known.Digest})
		if err == nil && got.Body != nil {
			_ = got.Body.Close() // it is not needed
		}
		if (err == nil || errors.Is(err, content.ErrUnchanged)) && !got.Stale {
			v.recordReturned(tag)
		}
		v.record(req, known, err)
		unreachable[tag.Registry] = content.IsUnreachable(err)
	}
}

// tagsToCheck returns those tags of this member that matter enough for a request: all that are pinned, listed or in regular use, and
// from each repository the few others that were pulled last. Evicted one-offs are left out.
func (v *Vanished) tagsToCheck(ctx context.Context) (all []Ref) {
	pulled := v.unconfirmedTags(ctx)
	gone := v.view.Load().tags
	for tag, x := range gone {
		if v.policy.Owns(tag) && (x.Regular || x.Pinned || v.hasCopy(x.VanishedRecord)) {
			pulled[tag] = x.Pull.At
		}
	}
	for _, tag := range v.inUse.ListedTags() { // no node asks for these until a new one needs them
		pulled[tag] = v.policy.Now()
	}
	samples := map[Ref]int{}
	for _, tag := range slices.SortedFunc(maps.Keys(pulled), func(a, b Ref) int { return pulled[b].Compare(pulled[a]) }) {
		_, isPinned := v.records.Pinned(Request{Ref: tag})
		isImportant := gone[tag].Regular || v.inUse != nil && v.inUse.IsImportant(tag)
		isSample := v.inUse == nil || samples[tag.Repository()] < samplesPerRepo
		switch {
		case isPinned || isImportant:
			all = append(all, tag)
		case isSample && v.policy.Now().Sub(pulled[tag]) <= v.policy.KeepVanished():
			samples[tag.Repository()]++
			all = append(all, tag)
		}
	}
	return all
}

// unconfirmedTags returns this member's tags that are pinned or in use and were not confirmed for a day, with their last pulls.
func (v *Vanished) unconfirmedTags(ctx context.Context) map[Ref]time.Time {
	gone := v.view.Load().tags
	var old []Ref
	v.catalog.EachTag(Ref{}, func(tag Ref, n catalog.Tag) {
		if _, isGone := gone[tag]; !isGone && v.policy.Now().Sub(n.AsOf) >= checkTagsEvery && v.disk.Holds(n.Digest) {
			old = append(old, tag)
		}
	})
	old = slices.DeleteFunc(old, func(tag Ref) bool {
		req := Request{Ref: tag}
		_, isPinned := v.records.Pinned(req)
		isInUse := isPinned || v.inUse == nil || v.inUse.IsActive(tag)
		isOwn := v.canVanish(req) && !v.records.IsPushed(req) && v.policy.Owns(tag)
		return !isInUse || !isOwn
	})
	last := map[Ref]time.Time{}
	for tags := range slices.Chunk(old, tagsAtOnce) {
		pulled, err := v.pulls.Anywhere(ctx, tags)
		for i, tag := range tags {
			last[tag] = v.catalog.Pulled(tag)
			if err == nil {
				last[tag] = pulled[i]
			}
		}
	}
	return last
}
