package bundle

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"unicode"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/warm"
)

const (
	minDeltaLayer = 16 << 10 // bytes; the entry of a delta in the list takes about one KB
	maxEarlier    = 8        // images that a new one is compared with
	maxOffers     = 3        // deltas that are asked for one layer, until there is one
)

// offer is a delta to ask for.
type offer struct {
	name content.Delta
	old  []Object
}

// offers returns the deltas to ask for, by their layers, the likeliest first.
func (p *Plan) offers(ctx context.Context) map[content.Digest][]offer {
	all := map[content.Digest][]offer{}
	versions := versionReader{p.request.Source, p.bodies, map[content.Ref][]byte{}}
	for _, i := range p.images {
		name, err := i.Ref()
		if err != nil {
			continue // there is none in a plan
		}
		earlier := earlierOf(name, p.request.Earlier)
		for _, v := range versions.variants(ctx, name.At(i.Digest), "") {
			wanted := slices.DeleteFunc(slices.Clone(v.layers), func(l content.Desc) bool { return !p.mayBeDelta(l) })
			for n := 0; n < len(earlier) && len(wanted) > 0; n++ {
				for _, before := range versions.variants(ctx, name.At(earlier[n].Digest), v.platform) {
					for _, l := range wanted {
						all[l.Digest] = p.addOffer(all[l.Digest], name.Blob(l.Digest), v.layers, before.layers)
					}
				}
				wanted = slices.DeleteFunc(wanted, func(l content.Desc) bool { return len(all[l.Digest]) == maxOffers })
			}
		}
	}
	return all
}

// mayBeDelta reports whether a layer is in the bundle, and of a kind that has deltas.
func (p *Plan) mayBeDelta(l content.Desc) bool {
	return p.listed[l.Digest] && !p.request.whole[l.Digest] && l.Size >= minDeltaLayer && strings.HasSuffix(l.MediaType, "gzip")
}

// addOffer adds the delta of a layer from an earlier image, if the receiver has the old layers.
func (p *Plan) addOffer(offers []offer, layer content.Ref, image, earlier []content.Desc) []offer {
	o := offer{name: content.Delta{Layer: layer, From: cache.OldLayers(layer.Digest, image, earlier)}}
	isKnown := slices.ContainsFunc(offers, func(other offer) bool { return slices.Equal(other.name.From, o.name.From) })
	if len(o.name.From) == 0 || isKnown || len(offers) == maxOffers {
		return offers
	}
	for _, d := range o.name.From {
		repository, ok := p.request.has(d)
		if !ok {
			return offers
		}
		size := earlier[slices.IndexFunc(earlier, func(l content.Desc) bool { return l.Digest == d })].Size
		o.old = append(o.old, Object{Digest: d, Size: size, From: cmp.Or(repository, layer.Registry+"/"+layer.Repo)})
	}
	return append(offers, o)
}

// earlierOf returns the images of a repository that a new one is compared with. First comes what its tag stood for. Then come tags with
// the same letters, as 3.11-slim for 3.12-slim, and then the others: each time the nearest lower version first.
func earlierOf(name content.Ref, images []Wanted) []Wanted {
	letters := func(tag string) string {
		return strings.Join(strings.FieldsFunc(tag, func(r rune) bool { return !unicode.IsLetter(r) }), "")
	}
	rank := func(w Wanted) (n int) {
		if letters(w.Name.Tag) != letters(name.Tag) {
			n += 2
		}
		if warm.CompareTags(w.Name.Tag, name.Tag) > 0 {
			n++
		}
		return n
	}
	images = slices.DeleteFunc(slices.Clone(images), func(w Wanted) bool { return w.Name.Registry != name.Registry || w.Name.Repo != name.Repo })
	slices.SortStableFunc(images, func(a, b Wanted) int { return cmp.Or(rank(a)-rank(b), warm.CompareTags(b.Name.Tag, a.Name.Tag)) })
	return images[:min(len(images), maxEarlier)]
}

// variant is an image for one platform.
type variant struct {
	platform string // "": no index says it
	layers   []content.Desc
}

// versionReader reads the layers of new and earlier images.
type versionReader struct {
	source  content.Source
	planned map[content.Digest][]byte
	fetched map[content.Ref][]byte // nil for a manifest that the source does not have any more
}

// variants returns the images that a manifest stands for: those of a platform, or with "" all. What cannot be read is left out.
func (r versionReader) variants(ctx context.Context, ref content.Ref, platform string) (all []variant) {
	m := r.manifest(ctx, ref)
	if len(m.Layers) > 0 {
		return []variant{{"", layersOf(m)}}
	}
	for _, d := range m.Manifests {
		if d.Platform != nil && d.Platform.Architecture != "unknown" && (platform == "" || platform == d.Platform.String()) {
			all = append(all, variant{d.Platform.String(), layersOf(r.manifest(ctx, ref.At(d.Digest)))})
		}
	}
	return all
}

func (r versionReader) manifest(ctx context.Context, ref content.Ref) content.Manifest {
	body, isKnown := r.planned[ref.Digest]
	if !isKnown {
		body, isKnown = r.fetched[ref]
	}
	if !isKnown && !ref.Digest.IsZero() {
		_, body, _ = content.ReadAll(ctx, r.source, ref, content.MaxManifest) // without it the layers stay whole
		r.fetched[ref] = body
	}
	m, _ := content.ReadManifest(body)
	return m
}

// layersOf returns the layers that come from an image's registry.
func layersOf(m content.Manifest) (all []content.Desc) {
	for _, l := range m.Layers {
		if !l.IsForeign() && !l.Digest.IsZero() {
			all = append(all, content.Desc{Digest: l.Digest, Size: l.Size, MediaType: l.MediaType})
		}
	}
	return all
}
