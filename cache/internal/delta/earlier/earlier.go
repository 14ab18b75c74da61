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
	// Config returns the config blob of an image; nil: it is not available. isNew says that a client is pulling the image. Optional.
	Config func(d content.Digest, isNew bool) []byte
	// Others returns recent images of other repositories. Optional.
	Others func() []Image
}

const (
	// maxOwnTags is how many of an image's tags are followed back.
	maxOwnTags = 3
	// maxExamined limits the work in a repository with thousands of images.
	maxExamined = 64
)

// For returns the offers for a layer. Its predecessors are the images that its tags stood for, and then those of the nearest earlier
// version tags. The repository's other images and those of other repositories compete with them, see Offers.
func (r Repository) For(layer content.Digest) content.Earlier {
	parents := r.newestFirst(r.Parents(layer))
	if len(parents) == 0 {
		return content.Earlier{}
	}
	image, predecessors := parents[0], r.byTags(parents[0])
	examined := map[content.Digest]bool{image: true}
	var candidates []Image
	for i, other := range slices.Concat(predecessors, r.newestFirst(slices.Collect(maps.Keys(r.Seen)))) {
		if !examined[other] && len(examined) <= maxExamined {
			examined[other] = true
			candidate := r.Image(other, false)
			candidate.IsPredecessor = i < len(predecessors)
			candidates = append(candidates, candidate)
		}
	}
	if r.Others != nil {
		candidates = append(candidates, r.Others()...)
	}
	return Offers(layer, r.Image(image, len(candidates) > 1), candidates)
}

// Image returns what is known of an image. It has no layers if the manifest is not stored, or is an index.
func (r Repository) Image(d content.Digest, isNew bool) (image Image) {
	doc := r.Manifest(d)
	if doc == nil {
		return image
	}
	m, _ := content.ReadManifest(doc.Data) // it was read before it was stored
	for _, l := range m.Layers {
		if slices.ContainsFunc(doc.Children, func(c manifest.Child) bool { return c.Digest == l.Digest && c.Layer && !c.Elsewhere }) {
			image.Layers = append(image.Layers, content.Desc{Digest: l.Digest, Size: l.Size, MediaType: l.MediaType})
		}
	}
	if len(image.Layers) == 0 {
		return image
	}
	image.Platform = r.platform(d)
	if r.Config != nil {
		image.ReadConfig(r.Config(m.Config.Digest, isNew))
	}
	return image
}

// newestFirst returns the manifests that are in the repository.
func (r Repository) newestFirst(all []content.Digest) []content.Digest {
	all = slices.DeleteFunc(all, func(d content.Digest) bool { return r.Seen[d].IsZero() })
	slices.SortStableFunc(all, func(a, b content.Digest) int {
		return cmp.Or(r.Seen[b].Compare(r.Seen[a]), strings.Compare(a.Key(), b.Key()))
	})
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
				return m.Platform.OS + "/" + m.Platform.Architecture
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
	own = own[:min(len(own), maxOwnTags)]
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
	slices.SortStableFunc(before, func(a, b string) int { return cmp.Or(slices.Compare(of[b], of[a]), strings.Compare(a, b)) })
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
