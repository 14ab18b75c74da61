package hosted

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/manifest"
)

// A build with one runner per platform pushes an index by digest from each runner, and then a tagged index that has all of their entries.
// Nothing refers to the runners' indexes, and like any push by digest they would keep their layers forever. So they become parts of the
// tag's pin, and stay as long as it does. One that is pulled after the merge may be deployed, so it then stays as a replaced image of that tag.

// mergedInto returns the indexes that a tag takes over when it is pushed with some parts, the first of which is its manifest.
func (s *Store) mergedInto(parts []Part) (merged []Part) {
	has := map[content.Digest]bool{}
	for _, x := range parts {
		has[x.Digest] = true
	}
	take := func(x Part) {
		if has[x.Digest] || x.Ref.Kind != content.KindManifest {
			return
		}
		index := s.cache.Manifest(x.Ref)
		if index != nil && len(index.Children) > 0 && !slices.ContainsFunc(index.Children, func(k manifest.Child) bool { return !has[k.Digest] }) {
			has[x.Digest] = true
			merged = append(merged, x)
		}
	}
	isIndex := false
	for _, entry := range parts[1:] {
		if entry.Ref.Kind == content.KindManifest {
			isIndex = true
			for _, p := range s.holdsIf(entry.Ref, (*stored).isPushedByDigest) {
				take(p.Parts[0])
			}
		}
	}
	if isIndex { // an earlier tag of this index may have taken them over already
		for _, p := range s.Holds(parts[0].Ref) {
			for _, x := range p.Contents() {
				if IsPushOwner(p.Owner) && p.Manifest() == parts[0].Digest {
					take(x)
				}
			}
		}
	}
	return merged
}

// isPushedByDigest reports whether p has an image that has neither a tag nor a subject.
func (p *stored) isPushedByDigest() bool {
	return p.IsPushed() && p.Ref.Tag == "" && p.Subject.IsZero()
}

// holdsIf is Holds for the pins that match. It decodes no others.
func (s *Pins) holdsIf(ref content.Ref, matches func(*stored) bool) []Pin {
	var list []*stored
	s.in(ref, keyOfContent(ref), func(p *stored) bool {
		if matches(p) {
			list = append(list, p)
		}
		return true
	})
	return pinsOf(list)
}

// MergedIndexes returns the indexes that a tag's pin has taken over. They are its last parts, while any other index is followed by its
// entries.
func (p Pin) MergedIndexes() []Part {
	if !p.IsPushed() {
		return nil
	}
	return p.trailingIndexes()
}

// trailingIndexes is MergedIndexes also for the pin that keeps a tag's image after the tag has moved or was deleted.
func (p Pin) trailingIndexes() []Part {
	first := len(p.Parts)
	for first > 2 && content.IsIndex(p.Parts[first-1].MediaType) {
		first--
	}
	return p.Parts[first:]
}

// keepPulledMerges returns the pins that keep the merged indexes of some pins that are deleted at a time, if they were pulled since those were
// set. They also stay if a member does not report its pulls.
func (s *Store) keepPulledMerges(ctx context.Context, deleted []Pin, at time.Time) (kept []Pin) {
	formerTags := map[content.Ref][]string{}
	for _, p := range deleted {
		if p.IsUnused() && p.Unused.class() != Replaced {
			continue
		}
		for _, x := range p.trailingIndexes() {
			if pulls, err := s.lastPulls(ctx, [][]content.Ref{{x.Ref}}); err != nil || !pulls[0].at.Before(p.At) {
				formerTags[x.Ref] = append(formerTags[x.Ref], strings.Fields(p.Ref.Tag+" "+p.FormerTags)...)
			}
		}
	}
	for index, tags := range formerTags {
		doc := s.cache.Manifest(index)
		if doc == nil {
			continue
		}
		if before, _ := s.Unused(index); before.Unused == Replaced {
			tags = append(tags, strings.Fields(before.FormerTags)...)
		}
		if p, err := s.pinOfPart(index, doc, joinTags(tags)); err == nil {
			p.At = at
			p.At = s.newTime(p)
			kept = append(kept, p)
		}
	}
	return kept
}

// IsMergedIntoDeleted reports whether an index is stored only because a deleted image had taken it over.
func (s *Store) IsMergedIntoDeleted(index content.Ref) bool {
	if index.Digest.IsZero() || s.early.Load() != nil || !s.IsAboutToExpire(index) { // a pull does not wait until all pins are in memory
		return false
	}
	return slices.ContainsFunc(s.Holds(index), func(p Pin) bool {
		return slices.ContainsFunc(p.trailingIndexes(), func(x Part) bool { return x.Digest == index.Digest })
	})
}
