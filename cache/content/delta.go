package content

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Delta names the difference of a layer from older layers of the same repository. A delta is content with a digest of its own.
type Delta struct {
	Layer Ref
	From  []Digest // the old layers; their order matters
}

// MaxDeltaFrom is the largest number of old layers.
const MaxDeltaFrom = 8

// ErrPending means that a delta is not made yet.
var ErrPending = errors.New("the delta is being made")

// DeltaSource is anything that serves deltas: another tidepool, a member of the cluster, or what makes them. The error is
// ErrNotFound if there will be no such delta, whatever the reason is.
type DeltaSource interface {
	// FindDelta returns the digest and the size of a delta. If it is not made yet, it has it made, and returns ErrPending: with wait
	// only after some seconds.
	FindDelta(ctx context.Context, d Delta, wait bool) (Desc, error)
	// OpenDelta returns a range of a delta that FindDelta has found.
	OpenDelta(ctx context.Context, d Delta, want Want) (Answer, error)
}

// FromText returns the old layers as they are written in a URL.
func (d Delta) FromText() string {
	var all []string
	for _, old := range d.From {
		all = append(all, old.String())
	}
	return strings.Join(all, ",")
}

// ParseDelta returns the delta of a layer from the old layers that FromText has written.
func ParseDelta(layer Ref, from string) (Delta, error) {
	d := Delta{Layer: layer}
	for text := range strings.SplitSeq(from, ",") {
		old, err := ParseDigest(text)
		switch {
		case err != nil:
			return Delta{}, fmt.Errorf("the old layer %.80q is %w", text, err)
		case len(d.From) == MaxDeltaFrom:
			return Delta{}, fmt.Errorf("a delta has %d old layers at most", MaxDeltaFrom)
		case old == layer.Digest || slices.Contains(d.From, old):
			return Delta{}, fmt.Errorf("%s is named twice", old)
		}
		d.From = append(d.From, old)
	}
	return d, nil
}

// Earlier says from which layers a new layer can be made.
type Earlier struct {
	Size   int64      // of the new layer, according to its manifest
	Offers [][]Digest // each has layers of one earlier image, the likeliest first
}
