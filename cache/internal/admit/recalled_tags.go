package admit

import (
	"cmp"
	"slices"

	"github.com/tidepool-oci/tidepool/cache/internal/catalog"
	"github.com/tidepool-oci/tidepool/cache/internal/recall"
)

// RecalledTag is a tag that stands for a recalled image.
type RecalledTag struct {
	Image string `json:"image"`
	Was   string `json:"was"`           // the recalled digest: its own, or that of a platform
	Now   string `json:"now,omitempty"` // the digest that clients get in place of it; "": pulls fail
}

// RecalledTags returns the tags that point to an image which these records recall, or whose clients get one without them. It makes no
// request, and it does not matter whether the records are in the list.
func (c *Controller) RecalledTags(records ...Recall) (tags []RecalledTag) {
	undone := slices.Clone(records)
	for i := range undone {
		undone[i].Undone = true
	}
	before, after := c.Recalls.List.With(undone...), c.Recalls.List.With(records...)
	if after == nil {
		return nil
	}
	recordOf := func(tag Ref, d Digest) *Recall {
		by := c.Recalls.ofDigest(after, tag, d)
		if by != nil && slices.ContainsFunc(records, func(r Recall) bool { return r.Digest == by.Digest }) {
			return by
		}
		return nil
	}
	c.catalog.EachHistory(func(tag Ref, history []catalog.Version) {
		newest := history[len(history)-1].Digest
		by := recordOf(tag, newest)
		if given := c.givenBy(before, tag, newest); by == nil && given != newest && !given.IsZero() {
			by = recordOf(tag, given)
		}
		if by != nil {
			tags = append(tags, RecalledTag{Image: tag.String(), Was: by.Digest, Now: c.givenBy(after, tag, newest).String()})
		}
	})
	return tags
}

// announceRecalledTags tells which tags give another digest, because an image was recalled or is not any more.
func (c *Controller) announceRecalledTags(before, after *recall.Set) {
	c.catalog.EachHistory(func(tag Ref, history []catalog.Version) {
		newest := history[len(history)-1].Digest
		was, now := c.givenBy(before, tag, newest), c.givenBy(after, tag, newest)
		if _, isPushed := c.pins.Tag(tag); was != now && !now.IsZero() && (isPushed || c.permissions.Tags.Known(Request{Ref: tag}).Exists()) {
			c.tags.AnnounceMove(Request{Ref: tag}, was, now, c.policy.Now())
		}
	})
}

// givenBy estimates which digest a tag gives with some recalls; zero: none. last is the newest one that this member has recorded for it.
func (c *Controller) givenBy(recalls *recall.Set, tag Ref, last Digest) Digest {
	return c.givenAmong(recalls, tag, last, anyImage)
}

// givenAmong is givenBy if only some images are available.
func (c *Controller) givenAmong(recalls *recall.Set, tag Ref, last Digest, isAvailable func(Digest) bool) Digest {
	rule := c.RuleOf(tag)
	if rule != nil && rule.DryRun {
		rule = nil
	}
	if _, isPushed := c.pins.Tag(tag); rule != nil && rule.Age > 0 && !isPushed {
		last = cmp.Or(c.admissions.history.Newest(tag), last) // the record may be the earlier image that the owner has chosen
	}
	if facts, d := c.estimate(tag, rule, recalls, last, isAvailable); d.Obstacle == 0 {
		return facts.Candidates[d.Index].Digest
	}
	return Digest{}
}
