package earlier

import (
	"cmp"
	"encoding/json"
	"hash/crc32"
	"math"
	"regexp"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// Image is what is known of an image without reading its layers.
type Image struct {
	Home          string // REGISTRY/NAME; empty: the repository of the new image
	IsPredecessor bool   // its tag says that the new image succeeds it
	Platform      string // OS/ARCHITECTURE; empty: unknown
	Layers        []content.Desc

	commands []uint32 // for each layer, a hash of the build step that made it; nil: unknown
}

// volatile matches what differs between two runs of the same build step: hashes, versions and dates.
var volatile = regexp.MustCompile(`[0-9a-f]*[0-9][0-9a-f]*`)

// ReadConfig adds what the image's config blob says about its platform and its build steps. One that cannot be read says nothing.
func (m *Image) ReadConfig(blob []byte) {
	var config struct {
		OS, Architecture string
		History          []struct {
			CreatedBy string `json:"created_by"`
			IsEmpty   bool   `json:"empty_layer"`
		}
	}
	if json.Unmarshal(blob, &config) != nil {
		return
	}
	if m.Platform == "" && config.OS != "" && config.Architecture != "" {
		m.Platform = config.OS + "/" + config.Architecture
	}
	m.commands = nil
	for _, step := range config.History {
		if !step.IsEmpty {
			m.commands = append(m.commands, crc32.ChecksumIEEE([]byte(volatile.ReplaceAllString(step.CreatedBy, ""))))
		}
	}
	if len(m.commands) != len(m.Layers) {
		m.commands = nil
	}
}

// command returns the hash of a layer's build step; 0: it is unknown.
func (m *Image) command(i int) uint32 {
	if m.commands == nil {
		return 0
	}
	return m.commands[i]
}

// The weights of the evidence that an old layer is a version of the new one. Only their order of magnitude matters, because a useless
// offer costs one attempt.
const (
	// About the layer.
	bySize, byCommand, byCompression, byPosition = 4, 3, 2, 1
	// About its image. The last two are divided by the image's place among the candidates.
	byOtherLayers, byRepository, byPredecessor, byRecency = 4, 2, 4, 0.5

	// maxRanked is how many images are offered. Later ones are for the case that the first is useless or evicted.
	maxRanked = 4
	// A layer of another repository is offered only if its size is within nearSize, or within alike for the same build step.
	nearSize = 1.2
)

// match is the layer of a candidate that is most like the new one.
type match struct {
	Image
	at    int
	score float64
}

// Offers ranks the layers from which one of an image can be made. The candidates are in the order of their likelihood, as far as tags and
// times tell it.
func Offers(layer content.Digest, image Image, candidates []Image) (e content.Earlier) {
	at := find(image.Layers, layer)
	if at < 0 {
		return e
	}
	target := image.Layers[at]
	e.Size = target.Size
	if compressionOf(target) != "gzip" {
		e.MediaType = target.MediaType
	}
	var matches []match
	for place, c := range candidates {
		if m, ok := image.match(at, c); ok {
			m.score += image.likeness(c, at, place)
			matches = append(matches, m)
		}
	}
	slices.SortStableFunc(matches, func(a, b match) int { return cmp.Compare(b.score, a.score) })
	for _, m := range matches {
		if len(e.Offers) < maxRanked {
			addOffer(&e, m.Home, image.basesIn(m, at))
		}
	}
	if i := slices.IndexFunc(matches, func(m match) bool { return m.Home == "" }); i >= 0 { // files may have moved between layers
		earlier := matches[i].Layers
		addOffer(&e, "", mostAlike(target, earlier, usable(target, earlier, replacedIn(earlier, image.Layers))))
	}
	addOffer(&e, "", mostAlike(target, image.Layers, usable(target, image.Layers, image.kept(at, candidates))))
	return e
}

func addOffer(e *content.Earlier, home string, old []content.Digest) {
	if len(old) == 0 || slices.ContainsFunc(e.Offers, func(o []content.Digest) bool { return slices.Equal(o, old) }) {
		return
	}
	if home != "" && !slices.ContainsFunc(e.Offers, func(o []content.Digest) bool { return slices.Contains(o, old[0]) }) {
		if e.Homes == nil {
			e.Homes = map[content.Digest]string{}
		}
		e.Homes[old[0]] = home
	}
	e.Offers = append(e.Offers, old)
}

// match finds the candidate's layer that is most like the one at a position.
func (m *Image) match(at int, c Image) (best match, ok bool) {
	target := m.Layers[at]
	if find(c.Layers, target.Digest) >= 0 || m.Platform != "" && c.Platform != "" && m.Platform != c.Platform {
		return best, false
	}
	for _, i := range usable(target, c.Layers, replacedIn(c.Layers, m.Layers)) {
		ratio, isSameStep := sizeRatio(target, c.Layers[i]), m.command(at) != 0 && m.command(at) == c.command(i)
		if c.Home != "" && ratio > nearSize && (ratio > alike || !isSameStep) {
			continue
		}
		score := bySize*sizeLikeness(target, c.Layers[i]) + weigh(byCommand, isSameStep) + weigh(byPosition, i == at) +
			weigh(byCompression, compressionOf(target) == compressionOf(c.Layers[i]))
		if !ok || score > best.score {
			best, ok = match{c, i, score}, true
		}
	}
	return best, ok
}

// likeness scores a candidate as a whole, apart from the layer at a position.
func (m *Image) likeness(c Image, at, place int) float64 {
	var others float64
	for i, l := range m.Layers {
		switch {
		case i == at:
		case find(c.Layers, l.Digest) >= 0:
			others++
		case i < len(c.Layers):
			others += sizeLikeness(l, c.Layers[i])
		}
	}
	byOrder := weigh(byPredecessor, c.IsPredecessor) + byRecency
	return byOtherLayers*others/float64(len(m.Layers)) + weigh(byRepository, c.Home == "") + byOrder/float64(1+place)
}

// basesIn returns the layers of a matching image from which to make the one at a position.
func (m *Image) basesIn(x match, at int) []content.Digest {
	target, best := m.Layers[at], x.Layers[x.at]
	isSameStep := m.command(at) != 0 && m.command(at) == x.command(x.at) && sizeRatio(target, best) <= alike
	if x.Home != "" || isSameStep && x.at == at {
		return []content.Digest{best.Digest}
	}
	old := OldLayers(target.Digest, m.Layers, x.Layers)
	var positions []int
	for i, l := range x.Layers {
		if i == x.at || slices.Contains(old, l.Digest) && find(x.Layers, l.Digest) == i { // the layers may have shifted
			positions = append(positions, i)
		}
	}
	return mostAlike(target, x.Layers, usable(target, x.Layers, positions))
}

// kept returns the positions of the layers below one that an earlier image has too. A step such as chown -R copies their files.
func (m *Image) kept(at int, candidates []Image) (positions []int) {
	for i, l := range m.Layers[:at] {
		has := func(c Image) bool {
			return c.Home == "" && find(c.Layers, l.Digest) >= 0 && find(c.Layers, m.Layers[at].Digest) < 0
		}
		if find(m.Layers, l.Digest) == i && slices.ContainsFunc(candidates, has) {
			positions = append(positions, i)
		}
	}
	return positions
}

// usable removes the positions of layers that a delta cannot use: that of a gzip layer needs gzip layers.
func usable(target content.Desc, layers []content.Desc, positions []int) []int {
	return slices.DeleteFunc(positions, func(i int) bool { return compressionOf(target) == "gzip" && compressionOf(layers[i]) != "gzip" })
}

func compressionOf(layer content.Desc) string {
	switch {
	case strings.HasSuffix(layer.MediaType, "zstd"):
		return "zstd"
	case strings.HasSuffix(layer.MediaType, "tar"):
		return "none"
	}
	return "gzip"
}

// sizeLikeness is 1 for equal sizes, and about a half if they differ by a tenth. An update seldom changes a layer's size by that much.
func sizeLikeness(a, b content.Desc) float64 { return 1 / (1 + 8*math.Log(sizeRatio(a, b))) }

func weigh(weight float64, holds bool) float64 {
	if holds {
		return weight
	}
	return 0
}
