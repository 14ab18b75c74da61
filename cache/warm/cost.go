package warm

import (
	"context"
	"errors"
	"slices"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/imagename"
)

// Cost returns how many pulls the images of an order would spend at each registry with a pull rate limit, without their signatures. It
// spends none itself: it resolves tags by HEAD and reads indexes, which are free. mayLimit says which registries are worth asking. Images
// that cannot be resolved count as nothing; Run reports them.
func (w *Warmer) Cost(ctx context.Context, o Order, mayLimit func(registry string) bool) map[string]int {
	e := estimate{run: &run{w: w, o: o, seen: map[content.Ref]bool{}}, mayLimit: mayLimit, pulls: map[string]int{}, counted: map[content.Ref]bool{}}
	for _, text := range o.Images {
		if !e.concerns(text) {
			continue
		}
		images, _ := e.refs(background(ctx, content.ToPull), text)
		for _, places := range images {
			e.image(ctx, places)
		}
	}
	return e.pulls
}

type estimate struct {
	*run
	mayLimit func(registry string) bool
	pulls    map[string]int
	counted  map[content.Ref]bool
}

// concerns reports whether the images that a text represents may cost pulls.
func (e *estimate) concerns(text string) bool {
	item, err := imagename.Parse(text)
	if err != nil {
		return false
	}
	registry, repo, err := e.w.Name(item.Name)
	if err != nil {
		return false
	}
	places, _ := e.w.places(content.Ref{Registry: registry, Repo: repo, Kind: content.KindManifest})
	return slices.ContainsFunc(places, func(ref content.Ref) bool { return e.mayLimit(ref.Registry) })
}

// image counts an image at the first place that has it.
func (e *estimate) image(ctx context.Context, places []content.Ref) {
	for _, ref := range places {
		found, err := e.w.Store.Stat(e.withAsking(background(ctx, content.ToPoll)), ref)
		if err == nil && e.mayLimit(ref.Registry) { // the response may have shown that it does not
			e.pulls[ref.Registry] += e.manifest(ctx, ref.At(found.Digest), found.MediaType, 0)
		}
		if !errors.Is(err, content.ErrNotFound) {
			return
		}
	}
}

// manifest returns the pulls for a manifest and those in it.
func (e *estimate) manifest(ctx context.Context, ref content.Ref, mediaType string, depth int) (pulls int) {
	if e.counted[ref] || depth > maxDepth {
		return 0
	}
	e.counted[ref] = true
	purpose := content.ToInspect
	if content.IsIndex(mediaType) {
		purpose = content.ToPull
	}
	b, err := e.w.Store.Open(background(ctx, purpose), ref, content.Whole)
	if errors.Is(err, content.ErrNotHeld) || errors.Is(err, content.ErrLimited) {
		return 1
	}
	if err != nil {
		return 0
	}
	doc, _ := content.ReadManifest(b.Bytes())
	_ = b.Close() // it is in memory
	children, _ := selectPlatforms(doc.Manifests, e.o.Platforms)
	for _, d := range children {
		if cache.IsManifest(d.MediaType) && !d.Digest.IsZero() {
			pulls += e.manifest(ctx, ref.At(d.Digest), d.MediaType, depth+1)
		}
	}
	return pulls
}
