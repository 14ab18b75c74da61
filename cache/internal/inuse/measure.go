package inuse

import (
	"context"
	"maps"
	"slices"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/manifest"
)

// Extent says how much of an image one store has.
type Extent struct {
	Bytes     int64
	Platforms []string // that are complete, sorted
	Missing   []Entry  // once for each platform that needs them
}

// Measure walks all platforms of an image in one store, regardless of permissions. ok is false if the store lacks the image's own manifest.
func Measure(ctx context.Context, image Ref, holds func(Digest) bool, peek func(Ref) *manifest.Document) (x Extent, ok bool) {
	top := peek(image)
	if top == nil {
		return x, false
	}
	known := map[Ref]Holding{image: {Servable: true, Entries: entriesOf(top)}}
	w := walk{images: []subject{{target: target{image, everyone}}}, survey: func(_ context.Context, q Question) (reply Reply, _ bool) {
		for _, part := range q.Parts {
			h, isKnown := known[part]
			if part.Kind == content.KindBlob {
				h.Servable = holds(part.Digest)
			} else if !isKnown {
				doc := peek(part)
				h = Holding{Servable: doc != nil, Entries: entriesOf(doc)}
				known[part] = h
			}
			reply = append(reply, h)
		}
		return reply, true
	}}
	var names []string
	if content.IsIndex(top.MediaType) {
		names = slices.Compact(slices.Sorted(maps.Values(top.Platforms())))
	}
	for _, name := range names {
		w.images = append(w.images, subject{target: target{image, audience(PlatformName(name))}})
	}
	w.states = make([]state, len(w.images))
	w.descend(ctx, w.roots())
	return extentOf(top.Size, w.states[0], names, w.states[1:]), true
}

func extentOf(topSize int64, whole state, platforms []string, states []state) Extent {
	x := Extent{Bytes: topSize}
	for _, part := range slices.Concat(whole.manifests, whole.blobs) {
		x.Bytes += part.Size
	}
	listed := map[Digest]bool{}
	for i, s := range states {
		if s.isComplete() {
			x.Platforms = append(x.Platforms, platforms[i])
		}
		for _, part := range s.missing {
			listed[part.Digest] = true
			part.Platform = platforms[i]
			x.Missing = append(x.Missing, part)
		}
	}
	for _, part := range whole.missing {
		x.Bytes -= part.Size
		if !listed[part.Digest] {
			x.Missing = append(x.Missing, part)
		}
	}
	return x
}
