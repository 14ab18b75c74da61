package bundle

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidepool-oci/tidepool/cache/base/retry"
	"github.com/tidepool-oci/tidepool/cache/content"
)

const (
	planDeltas    = 4 // that are waited for at a time
	deltaPatience = time.Hour
	goodPercent   = 40 // of its layer; after a larger delta, the next base is tried too
)

// waiting has the pauses between the questions for a delta that is being made.
var waiting = retry.Backoff{First: 50 * time.Millisecond, Longest: time.Second}

// useDeltas replaces the layers for which the source has a delta. After any failure the layer stays whole.
func (p *Plan) useDeltas(ctx context.Context) {
	offers := p.offers(ctx)
	chosen, found := make([]offer, len(p.contents)), make([]Object, len(p.contents))
	var g errgroup.Group
	g.SetLimit(planDeltas)
	for n, layer := range p.contents {
		g.Go(func() error {
			for _, o := range offers[layer.Digest] {
				d, err := p.awaitDelta(ctx, o.name)
				if err == nil && d.Size < cmp.Or(found[n].Size, layer.Size) {
					chosen[n], found[n] = o, Object{Digest: d.Digest, Size: d.Size}
				}
				if err == nil && d.Size*100 <= layer.Size*goodPercent {
					break
				}
			}
			return nil
		})
	}
	_ = g.Wait() // no function returns an error
	for n, layer := range slices.Clone(p.contents) {
		if delta := found[n]; !delta.Digest.IsZero() && !p.listed[delta.Digest] {
			p.contents[n], p.listed[delta.Digest], p.listed[layer.Digest] = delta, true, false
			p.origin[delta.Digest], p.deltaNames[delta.Digest] = chosen[n].name.Layer, chosen[n].name
			p.deltas = append(p.deltas, Delta{layer, delta, chosen[n].old})
		}
	}
}

// awaitDelta has the source make a delta, and returns its digest and size.
func (p *Plan) awaitDelta(ctx context.Context, name content.Delta) (d content.Desc, err error) {
	err = fetching.Do(ctx, func() (int64, error) {
		for range waiting.TriesFor(ctx, deltaPatience) {
			if d, err = p.request.Deltas.FindDelta(ctx, name, true); !errors.Is(err, content.ErrPending) {
				return 0, err
			}
		}
		return 0, fmt.Errorf("the delta of %s was not computed in time: %w", name.Layer, content.ErrNotFound)
	})
	return d, err
}

// open opens a blob or a delta of the contents.
func (p *Plan) open(ctx context.Context, d content.Digest, want content.Want) (content.Answer, error) {
	name, isDelta := p.deltaNames[d]
	if !isDelta {
		return p.request.Source.Open(ctx, p.origin[d], want)
	}
	if _, err := p.awaitDelta(ctx, name); err != nil { // it may have been evicted
		return content.Answer{}, err
	}
	a, err := p.request.Deltas.OpenDelta(ctx, name, want)
	if err == nil && a.Digest != d {
		return content.Answer{}, errors.Join(content.Corrupt(name.Layer, "its delta has changed"), a.Body.Close())
	}
	return a, err
}
