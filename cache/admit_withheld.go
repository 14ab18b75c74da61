package cache

import (
	"maps"
	"slices"
	"strings"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/recall"
)

type keptAnswer struct {
	digest Digest
	all    []Digest
}

// reportWithheld records that a tag does not give what its registry names, and tells it once.
func (c *Cache) reportWithheld(x HeldTag) {
	a := c.admissions
	a.mu.Lock()
	was := a.withheld[x.Ref]
	a.withheld[x.Ref] = x
	a.mu.Unlock()
	if !x.DryRun {
		c.keepAnswer(x.Ref, x.Served)
	}
	if was.Newest == x.Newest && was.Served == x.Served || !c.Keeps(x.Ref) {
		return
	}
	c.log.Info("a new image is held back", zap.Stringer("image", x.Ref), zap.Stringer("newest", x.Newest), zap.Stringer("served", x.Served),
		zap.Time("until", x.From), zap.String("rule", x.Rule), zap.Bool("dry_run", x.DryRun))
	if c.o.Held != nil {
		c.o.Held(x)
	}
}

// endWithholding records that a tag gives what its registry names.
func (c *Cache) endWithholding(tag Ref) {
	a := c.admissions
	a.mu.Lock()
	_, was := a.withheld[tag]
	delete(a.withheld, tag)
	a.mu.Unlock()
	if was {
		c.keepAnswer(tag, Digest{})
	}
}

// HeldTag returns what is known of a tag that does not give what its registry names; zero: it does. All members say the same.
func (c *Cache) HeldTag(tag Ref) HeldTag {
	if x := c.waiting(tag, c.recalls.Current.Load()); x.Newest != x.Served {
		return x
	}
	return HeldTag{}
}

// waiting returns what a tag gives by the history alone; zero: no rule decides about it.
func (c *Cache) waiting(tag Ref, recalled *recall.Set) HeldTag {
	rule, h := c.admitRule(tag), c.admissions.history
	if rule == nil || rule.Age == 0 {
		return HeldTag{}
	}
	choice := h.Choose(tag, rule.Rule, c.o.Now())
	x := HeldTag{Ref: tag, Newest: choice.Newest, From: choice.From, Rule: rule.Name, DryRun: rule.DryRun}
	i := slices.IndexFunc(choice.Digests, func(d Digest) bool { return c.judgeDigest(recalled, tag, d) == nil })
	if i >= 0 {
		x.Served = choice.Digests[i]
	}
	if x.Served == x.Newest {
		return x
	}
	if _, isPushed := c.hosted.Tag(tag); isPushed || i < 0 && !choice.Refuse || h.Of(tag.At(x.Newest)).Given && x.From.After(c.o.Now()) {
		x.Served = x.Newest
	}
	return x
}

// WaitingTags returns HeldTag for all tags in use that have one, sorted by name.
func (c *Cache) WaitingTags() (all []HeldTag) {
	now := c.o.Now()
	for tag, last := range c.admissions.history.Names() {
		if _, isGone := c.vanished.view.Load().tags[tag]; isGone || tag.Tag == "" || now.Sub(last) > inUse {
			continue
		}
		x := c.HeldTag(tag)
		isOverdue := !x.From.IsZero() && now.Sub(x.From) > askRuledEvery // its registry does not name it any more, or nobody asks
		if !x.Newest.IsZero() && !isOverdue {
			all = append(all, x)
		}
	}
	return sortedByName(all)
}

func sortedByName(all []HeldTag) []HeldTag {
	content.SortBy(all, func(a, b HeldTag) int { return strings.Compare(a.Ref.String(), b.Ref.String()) })
	return all
}

// HeldTags returns the tags that this member has held back when they were last asked for, sorted by name.
func (c *Cache) HeldTags() []HeldTag {
	c.admissions.mu.Lock()
	defer c.admissions.mu.Unlock()
	return sortedByName(slices.Collect(maps.Values(c.admissions.withheld)))
}

// keepAnswer keeps what a tag gives from being evicted, because its registry may have deleted it; zero: nothing.
func (c *Cache) keepAnswer(tag Ref, d Digest) {
	a := c.admissions
	a.mu.Lock()
	was := a.kept[tag]
	a.mu.Unlock()
	if was.digest == d {
		return
	}
	next := keptAnswer{digest: d}
	if !d.IsZero() {
		manifests, blobs := c.contents(d)
		next.all = append(append(blobs, manifests...), d)
		c.disk.Pin(next.all)
	}
	a.mu.Lock()
	was = a.kept[tag]
	a.kept[tag] = next
	if d.IsZero() {
		delete(a.kept, tag)
	}
	a.mu.Unlock()
	c.disk.Unpin(was.all)
}
