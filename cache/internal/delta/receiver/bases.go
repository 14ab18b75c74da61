package receiver

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/delta"
)

// forOldLayers returns ctx with the client's login, but without what belongs to the download of the new layer.
func forOldLayers(ctx context.Context) context.Context {
	req := content.RequestOf(ctx, content.Ref{})
	return content.Request{Caller: req.Caller, Login: req.Login, Hops: req.Hops}.Context(ctx)
}

// available returns a delta without the old layers that this site lacks, or that the client may not read.
func (r *Receiver) available(ctx context.Context, d content.Delta) content.Delta {
	ctx, cancel := context.WithTimeout(forOldLayers(ctx), answerTime)
	defer cancel()
	all := d
	d.From = slices.DeleteFunc(slices.Clone(d.From), func(old content.Digest) bool { return !r.has(ctx, all, old) })
	return d
}

func (r *Receiver) has(ctx context.Context, d content.Delta, old content.Digest) bool {
	if _, open, err := r.cache.OpenBase(ctx, d, old); err == nil {
		return open.Close() == nil
	}
	a, err := r.openElsewhere(ctx, d, old, content.Want{N: 1})
	return err == nil && a.Body.Close() == nil
}

func (r *Receiver) openElsewhere(ctx context.Context, d content.Delta, old content.Digest, want content.Want) (content.Answer, error) {
	all, base := content.ErrNotHeld, d.Base(old)
	if base.Registry != d.Layer.Registry && content.CallerOf(ctx) != "" { // the client's credentials are not for that registry
		return content.Answer{}, all
	}
	for _, place := range r.o.Elsewhere {
		a, err := place.OpenStored(ctx, base, want)
		if err == nil {
			return a, nil
		}
		all = errors.Join(all, err)
	}
	return content.Answer{}, all
}

// openOld opens an old layer. One that is stored elsewhere is copied, because a delta reads it in any order.
func (r *Receiver) openOld(ctx context.Context, d content.Delta, old content.Digest) (delta.Layer, io.Closer, error) {
	ctx = forOldLayers(ctx)
	if layer, open, err := r.cache.OpenBase(ctx, d, old); err == nil {
		return layer, open, nil
	}
	return r.copies.fetchFile(ctx, d.Base(old), func(ctx context.Context, want content.Want) (content.Answer, error) {
		return r.openElsewhere(ctx, d, old, want)
	})
}

// flight is a layer that is being fetched. When several versions are fetched at once, later ones wait for it and use it as their base.
type flight struct {
	number uint64 // in the order of their starts, so that no two wait for each other
	done   chan struct{}
}

// beginFlight returns the number of a layer's flight, and the function that ends it.
func (r *Receiver) beginFlight(layer content.Digest) (number uint64, end func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if f := r.flights[layer]; f != nil {
		return f.number, func() {}
	}
	r.started++
	f := &flight{r.started, make(chan struct{})}
	r.flights[layer] = f
	return f.number, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.flights, layer)
		close(f.done)
	}
}

// flightsBefore returns the flights of a delta's old layers that began before one.
func (r *Receiver) flightsBefore(number uint64, d content.Delta) (all []*flight) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, old := range d.From {
		if f := r.flights[old]; f != nil && f.number < number {
			all = append(all, f)
		}
	}
	return all
}

// awaitFlights is available after these flights have ended. A layer is stored a moment after its last byte was read.
func (r *Receiver) awaitFlights(ctx context.Context, d content.Delta, flights []*flight) content.Delta {
	for _, f := range flights {
		select {
		case <-f.done:
		case <-ctx.Done():
		}
	}
	for pause := 10 * time.Millisecond; ; pause *= 2 {
		if has := r.available(ctx, d); len(has.From) >= len(flights) || pause > time.Second || system.Sleep(ctx, pause) != nil {
			return has
		}
	}
}
