package earlier

import (
	"cmp"
	"slices"

	"github.com/tidepool-oci/tidepool/cache/content"
)

const (
	// alike is the ratio of sizes up to which layers in the same position are taken for two versions of one.
	alike = 1.5
	// maxOldSize is how many times larger than the new layer the old ones are at most. Each is read to make the delta.
	maxOldSize = 8
)

// OldLayers returns the layers of an earlier image from which to make a layer of a new one, in their order; nil: none is of use.
// These are layers that the new image does not have any more. If the images are built alike, it is the one in the same position.
func OldLayers(layer content.Digest, image, earlier []content.Desc) (old []content.Digest) {
	at := find(image, layer)
	if at < 0 {
		return nil
	}
	replaced := replacedIn(earlier, image)
	if len(image) == len(earlier) && slices.Contains(replaced, at) && sizeRatio(image[at], earlier[at]) <= alike {
		return []content.Digest{earlier[at].Digest}
	}
	return mostAlike(image[at], earlier, replaced)
}

func find(in []content.Desc, d content.Digest) int {
	return slices.IndexFunc(in, func(l content.Desc) bool { return l.Digest == d })
}

// sizeRatio returns the ratio of two layers' sizes, the larger to the smaller.
func sizeRatio(a, b content.Desc) float64 {
	x, y := float64(a.Size+1), float64(b.Size+1)
	return max(x/y, y/x)
}

// replacedIn returns the positions of the earlier image's layers that the new one does not have.
func replacedIn(earlier, image []content.Desc) (replaced []int) {
	for i, l := range earlier {
		if find(image, l.Digest) < 0 && find(earlier, l.Digest) == i {
			replaced = append(replaced, i)
		}
	}
	return replaced
}

// mostAlike returns as many of the layers at some positions as a delta may have, in their order. It prefers those of a similar size.
func mostAlike(layer content.Desc, earlier []content.Desc, positions []int) (old []content.Digest) {
	positions = slices.Clone(positions)
	slices.SortStableFunc(positions, func(a, b int) int {
		return cmp.Or(cmp.Compare(sizeRatio(layer, earlier[a]), sizeRatio(layer, earlier[b])), a-b)
	})
	var chosen []int
	room := maxOldSize * layer.Size
	for _, i := range positions {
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
