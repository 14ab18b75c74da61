package bundle

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"unicode"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
)

const (
	minDeltaLayer = 16 << 10 // bytes; the entry of a delta in the list takes about one KB
	maxEarlier    = 8        // images of its own repository that a new one is compared with
	maxOthers     = 64       // and of others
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
		for _, image := range versions.variants(ctx, name.At(i.Digest), "", p.mayBeDelta) {
			candidates := p.candidates(ctx, versions, name, image.Platform)
			for _, l := range image.Layers {
				if p.mayBeDelta(l) && len(all[l.Digest]) == 0 {
					all[l.Digest] = p.offersFor(name.Blob(l.Digest), image, candidates)
				}
			}
		}
	}
	return all
}

// mayBeDelta reports whether a layer is in the bundle, and of a kind whose deltas the receiver reads.
func (p *Plan) mayBeDelta(l content.Desc) bool {
	isUnpacked := strings.HasSuffix(l.MediaType, "zstd") || strings.HasSuffix(l.MediaType, "tar")
	return p.listed[l.Digest] && !p.request.whole[l.Digest] && l.Size >= minDeltaLayer &&
		(strings.HasSuffix(l.MediaType, "gzip") || isUnpacked && p.request.UnpackedDeltas)
}

// candidates returns the receiver's images that one is compared with: earlier ones of its repository, and the last one of each other.
func (p *Plan) candidates(ctx context.Context, versions versionReader, name content.Ref, platform string) (all []cache.DeltaImage) {
	isThere := func(l content.Desc) bool { _, ok := p.request.has(l.Digest); return ok }
	own := earlierOf(name, p.request.Earlier)
	images, seen := slices.Clone(own), map[content.Ref]bool{name.Repository(): true}
	for _, w := range p.request.Earlier {
		if !seen[w.Name.Repository()] && len(seen) <= maxOthers {
			images, seen[w.Name.Repository()] = append(images, w), true
		}
	}
	for n, w := range images {
		for _, image := range versions.variants(ctx, w.Name.At(w.Digest), platform, isThere) {
			if image.IsPredecessor = n < len(own); !image.IsPredecessor {
				image.Home = w.Name.Registry + "/" + w.Name.Repo
			}
			all = append(all, image)
		}
	}
	return all
}

// offersFor returns the deltas of a layer for which the receiver has the old layers.
func (p *Plan) offersFor(layer content.Ref, image cache.DeltaImage, candidates []cache.DeltaImage) (offers []offer) {
	sizes := map[content.Digest]int64{}
	for _, c := range candidates {
		for _, l := range c.Layers {
			sizes[l.Digest] = l.Size
		}
	}
	earlier := cache.OfferOldLayers(layer.Digest, image, candidates)
	for _, from := range earlier.Offers {
		o := offer{name: earlier.Delta(layer, from)}
		for _, d := range from {
			if repository, ok := p.request.has(d); ok {
				base := o.name.Base(d)
				o.old = append(o.old, Object{Digest: d, Size: sizes[d], From: cmp.Or(repository, base.Registry+"/"+base.Repo)})
			}
		}
		if len(o.old) == len(from) {
			offers = append(offers, o)
		}
	}
	return offers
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
		if content.CompareTags(w.Name.Tag, name.Tag) > 0 {
			n++
		}
		return n
	}
	images = slices.DeleteFunc(slices.Clone(images), func(w Wanted) bool { return w.Name.Registry != name.Registry || w.Name.Repo != name.Repo })
	slices.SortStableFunc(images, func(a, b Wanted) int { return cmp.Or(rank(a)-rank(b), content.CompareTags(b.Name.Tag, a.Name.Tag)) })
	return images[:min(len(images), maxEarlier)]
}

// versionReader reads the layers of new and earlier images.
type versionReader struct {
	source  content.Source
	planned map[content.Digest][]byte
	fetched map[content.Ref][]byte // nil for a manifest or a config that the source does not have any more
}

// variants returns the images that a manifest represents: those of a platform, or with "" all. It leaves out those without a wanted layer,
// and what cannot be read.
func (r versionReader) variants(ctx context.Context, ref content.Ref, platform string, wants func(content.Desc) bool) (all []cache.DeltaImage) {
	add := func(m content.Manifest, platform string) {
		if image := (cache.DeltaImage{Platform: platform, Layers: layersOf(m)}); slices.ContainsFunc(image.Layers, wants) {
			image.ReadConfig(r.read(ctx, ref.Blob(m.Config.Digest)))
			all = append(all, image)
		}
	}
	m := r.manifest(ctx, ref)
	add(m, "")
	for _, d := range m.Manifests {
		if d.Platform == nil || d.Platform.Architecture == "unknown" {
			continue
		}
		if its := d.Platform.OS + "/" + d.Platform.Architecture; platform == "" || platform == its {
			add(r.manifest(ctx, ref.At(d.Digest)), its)
		}
	}
	return all
}

func (r versionReader) manifest(ctx context.Context, ref content.Ref) content.Manifest {
	m, _ := content.ReadManifest(r.read(ctx, ref))
	return m
}

func (r versionReader) read(ctx context.Context, ref content.Ref) []byte {
	body, isKnown := r.planned[ref.Digest]
	if !isKnown {
		body, isKnown = r.fetched[ref]
	}
	if !isKnown && !ref.Digest.IsZero() {
		_, body, _ = content.ReadAll(ctx, r.source, ref, content.MaxManifest) // without it the layers stay whole
		r.fetched[ref] = body
	}
	return body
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
