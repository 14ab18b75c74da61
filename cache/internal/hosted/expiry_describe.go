package hosted

import (
	"context"
	"slices"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// describe lists what a plan removes, and measures the space that this frees. elsewhere is ExpireOptions.Elsewhere.
func (s *Store) describe(ctx context.Context, p *plan, elsewhere []Expired) error {
	p.Expired = p.describeTags()
	going := p.unused
	for _, t := range slices.Concat(p.Expired, elsewhere) {
		if m, ok := s.Pushed(t.Ref); ok {
			stage := max(t.Stage, AfterGrace)
			going[stage] = append(going[stage], expiredPin{m.Pin, t.Rule})
		}
	}
	after := outcome{s: s, isGone: map[Removal]bool{}, isListed: map[content.Ref]bool{}}
	measured, freed := 0, int64(0)
	for stage := range Stages {
		attached := after.remove(going[stage], stage, false)
		gone := after.pins
		for len(attached) > 0 {
			attached = after.remove(attached, stage, true)
		}
		if stage != Now || s.Claims == nil { // a cluster deletes what belongs to an image as a client would, so its space is freed later
			gone = after.pins
		}
		if len(gone) == measured {
			continue
		}
		total, err := s.cache.Measure(ctx, gone)
		if err != nil {
			return err
		}
		p.Bytes[stage], freed, measured = total-freed, total, len(gone)
	}
	p.Expired = append(p.Expired, after.expired...)
	return nil
}

// outcome is the store as it would be without some pins.
type outcome struct {
	s        *Store
	pins     []Pin
	isGone   map[Removal]bool // the same, by owner and name
	expired  []Expired        // the images that no pin has any more, and their signatures
	isListed map[content.Ref]bool
}

// remove takes pins away, and returns the pins of what belongs to the images that go with them. areAttached says that they are such pins.
func (o *outcome) remove(pins []expiredPin, stage Stage, areAttached bool) (attached []expiredPin) {
	var removed []expiredPin
	for _, p := range pins {
		if id := (Removal{Owner: p.Owner, Ref: p.Ref}); !o.isGone[id] {
			o.isGone[id] = true
			o.pins, removed = append(o.pins, p.Pin), append(removed, p)
		}
	}
	stays := map[content.Ref]bool{}
	for _, p := range removed {
		for _, d := range manifestsOf(p.Pin) {
			image := p.Ref.At(d)
			if _, isKnown := stays[image]; isKnown {
				continue
			}
			if stays[image] = o.has(image); !stays[image] {
				for _, x := range o.s.attachmentsOf(image) {
					attached = append(attached, expiredPin{x, p.rule})
				}
			}
		}
		name := p.Ref
		if !areAttached {
			name = name.At(p.Manifest())
		}
		if isLeft, isImage := stays[p.Ref.At(p.Manifest())]; (areAttached || isImage && !isLeft) && !o.isListed[name] {
			o.isListed[name] = true
			o.expired = append(o.expired, Expired{name, p.rule, stage})
		}
	}
	return attached
}

func (o *outcome) has(image content.Ref) (has bool) {
	o.s.in(image, keyOfContent(image), func(p *stored) bool {
		has = !o.isGone[Removal{Owner: p.Owner, Ref: p.Ref}]
		return !has
	})
	return has
}
