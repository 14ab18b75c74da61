package hosted

import (
	"slices"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/manifest"
)

// A build with one runner per platform pushes an index by digest from each runner, and then a tagged index that has all of their entries.
// Nothing refers to the runners' indexes, and like any push by digest they would keep their layers forever. So they become parts of the
// tag's pin, and stay exactly as long as it does.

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
	first := len(p.Parts)
	for p.IsPushed() && first > 2 && content.IsIndex(p.Parts[first-1].MediaType) {
		first--
	}
	return p.Parts[first:]
}
