// Package earlier chooses the old layers from which a new layer probably has a small delta. Sites that have the same images choose
// the same layers, so that one delta serves them all.
package earlier

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/manifest"
)

// Repository is what is known of one repository.
type Repository struct {
	Seen     map[content.Digest]time.Time // its manifests, and when the registry last had them
	Tags     map[string]content.Digest
	History  func(tag string) []content.Digest       // the newest first
	Parents  func(content.Digest) []content.Digest   // the manifests that name it, of any repository
	Manifest func(content.Digest) *manifest.Document // nil: it is not stored
}

const (
	// maxOffers is how many earlier images are named. Later ones are for the case that the layers of the first are evicted.
	maxOffers = 3
	// maxExamined limits the work in a repository with thousands of images.
	maxExamined = 64
)

// For returns the offers for a layer. The earlier images are, in this order: those that its tags stood for, those of the nearest
// earlier version tags, and the most recent others.
func (r Repository) For(layer content.Digest) (e content.Earlier) {
	parents := r.newestFirst(r.Parents(layer))
	if len(parents) == 0 {
		return e
	}
	image := parents[0]
	layers, platform := r.layers(image), r.platform(image)
	at := slices.IndexFunc(layers, func(l content.Desc) bool { return l.Digest == layer })
	if at < 0 {
		return e
	}
	e.Size = layers[at].Size
	examined := map[content.Digest]bool{image: true}
	for _, other := range slices.Concat(r.byTags(image), r.newestFirst(slices.Collect(maps.Keys(r.Seen)))) {
		if len(e.Offers) == maxOffers || len(examined) > maxExamined {
			break
		}
		if examined[other] {
			continue
		}
		examined[other] = true
		offer := OldLayers(layer, layers, r.layers(other))
		if offer == nil || slices.ContainsFunc(e.Offers, func(o []content.Digest) bool { return slices.Equal(o, offer) }) {
			continue
		}
		if its := r.platform(other); its == platform || its == "" || platform == "" {
			e.Offers = append(e.Offers, offer)
		}
	}
	return e
}

// newestFirst returns the manifests that are in the repository.
func (r Repository) newestFirst(all []content.Digest) []content.Digest {
	all = slices.DeleteFunc(all, func(d content.Digest) bool { return r.Seen[d].IsZero() })
	content.SortBy(all, func(a, b content.Digest) int {
		return cmp.Or(r.Seen[b].Compare(r.Seen[a]), strings.Compare(a.Key(), b.Key()))
	})
	return all
}

// layers returns the layers of an image that come from its registry.
func (r Repository) layers(image content.Digest) (all []content.Desc) {
	if doc := r.Manifest(image); doc != nil {
		for _, c := range doc.Children {
			if c.Layer && !c.Elsewhere {
				all = append(all, content.Desc{Digest: c.Digest, Size: c.Size})
			}
		}
	}
	return all
}

// platform returns what an index says about an image; "": none does.
func (r Repository) platform(image content.Digest) string {
	for _, parent := range r.newestFirst(r.Parents(image)) {
		doc := r.Manifest(parent)
		if doc == nil {
			continue
		}
		index, _ := content.ReadManifest(doc.Data) // it was read before it was stored
		for _, m := range index.Manifests {
			if m.Digest == image && m.Platform != nil {
				return m.Platform.OS + m.Platform.Architecture + m.Platform.Variant
			}
		}
	}
	return ""
}

// byTags returns the images that the tags of an image stood for, and then those of earlier version tags.
func (r Repository) byTags(image content.Digest) (images []content.Digest) {
	names := append(r.Parents(image), image)
	tags := slices.Sorted(maps.Keys(r.Tags))
	own := slices.DeleteFunc(slices.Clone(tags), func(tag string) bool { return !slices.Contains(names, r.Tags[tag]) })
	own = own[:min(len(own), maxOffers)]
	var roots []content.Digest
	for _, tag := range own {
		roots = append(roots, r.History(tag)...)
	}
	for _, tag := range own {
		for _, before := range versionsBefore(tag, tags) {
			roots = append(roots, r.Tags[before])
		}
	}
	for _, root := range roots[:min(len(roots), maxExamined)] {
		of := []content.Digest{root}
		if doc := r.Manifest(root); doc != nil {
			for _, c := range doc.Children {
				of = append(of, c.Digest)
			}
		}
		images = append(images, r.newestFirst(of)...)
	}
	return images
}

// versionsBefore returns the tags that differ from one only by lower numbers, the nearest first.
func versionsBefore(tag string, tags []string) (before []string) {
	words, numbers := splitVersion(tag)
	of := map[string][]int{}
	for _, other := range tags {
		if w, n := splitVersion(other); w == words && len(n) > 0 && slices.Compare(n, numbers) < 0 {
			before, of[other] = append(before, other), n
		}
	}
	content.SortBy(before, func(a, b string) int { return cmp.Or(slices.Compare(of[b], of[a]), strings.Compare(a, b)) })
	return before
}

// splitVersion returns the letters and the numbers of a tag: "slim" and 3, 12 for "3.12-slim".
func splitVersion(tag string) (words string, numbers []int) {
	for _, digits := range strings.FieldsFunc(tag, func(c rune) bool { return !unicode.IsDigit(c) }) {
		n, _ := strconv.Atoi(digits) // the largest one if it is too long
		numbers = append(numbers, n)
	}
	return strings.Join(strings.FieldsFunc(tag, func(c rune) bool { return !unicode.IsLetter(c) }), ""), numbers
}

const (
	// alike is the ratio of sizes up to which layers in the same position are taken for two versions of one.
	alike = 1.5
	// maxOldSize is how many times larger than the new layer the old ones are at most. Each is read to make the delta.
	maxOldSize = 8
)

// OldLayers returns the layers of an earlier image from which to make a layer of a new one, in their order; nil: none is of use.
// These are layers that the new image does not have any more. If the images are built alike, it is the one in the same position.
func OldLayers(layer content.Digest, image, earlier []content.Desc) (old []content.Digest) {
	find := func(in []content.Desc, d content.Digest) int {
		return slices.IndexFunc(in, func(l content.Desc) bool { return l.Digest == d })
	}
	at := find(image, layer)
	if at < 0 {
		return nil
	}
	ratio := func(i int) float64 {
		a, b := float64(image[at].Size+1), float64(earlier[i].Size+1)
		return max(a/b, b/a)
	}
	var replaced []int
	for i, l := range earlier {
		if find(image, l.Digest) < 0 && find(earlier, l.Digest) == i {
			replaced = append(replaced, i)
		}
	}
	if len(image) == len(earlier) && slices.Contains(replaced, at) && ratio(at) <= alike {
		return []content.Digest{earlier[at].Digest}
	}
	content.SortBy(replaced, func(a, b int) int { return cmp.Or(cmp.Compare(ratio(a), ratio(b)), a-b) })
	var chosen []int
	room := maxOldSize * image[at].Size
	for _, i := range replaced {
		if len(chosen) < content.MaxDeltaFrom && earlier[i].Size <= room {
			chosen, room = append(chosen, i), room-earlier[i].Size
		}
	}
	slices.Sort(chosen)
	for _, i := range chosen {
		old = append(old, earlier[i].Digest)
	}
	return old
}
