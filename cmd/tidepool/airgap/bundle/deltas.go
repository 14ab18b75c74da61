package bundle

import (
	"fmt"
	"slices"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// Delta says that a bundle has a layer as its difference from old layers, which the receiver is said to have.
type Delta struct {
	Layer Object   `json:"layer"`
	Delta Object   `json:"delta"` // one of the contents
	Old   []Object `json:"old"`   // in the order that the delta needs, each with its repository
}

// Saved returns how many bytes the delta is smaller than its layer.
func (d Delta) Saved() int64 { return d.Layer.Size - d.Delta.Size }

// Saved returns how many bytes the deltas are smaller than their layers.
func (l *List) Saved() (bytes int64) {
	for _, d := range l.Deltas {
		bytes += d.Saved()
	}
	return bytes
}

// withDeltas is an Archive that may have deltas. Other tools write none.
type withDeltas interface {
	Delta(layer content.Digest) (Delta, bool)
}

var _ withDeltas = (*Bundle)(nil)

// Delta returns the delta that the file has in place of a layer.
func (l *List) Delta(layer content.Digest) (Delta, bool) {
	n := slices.IndexFunc(l.Deltas, func(d Delta) bool { return d.Layer.Digest == layer })
	if n < 0 {
		return Delta{}, false
	}
	return l.Deltas[n], true
}

// check finds what no tidepool would have written.
func (d Delta) check(contents map[content.Digest]bool) error {
	isImpossible := func(o Object) bool { return o.Digest.IsZero() || o.Size < 0 || o.Size > maxObject }
	if isImpossible(d.Layer) || !contents[d.Delta.Digest] || len(d.Old) == 0 || len(d.Old) > content.MaxDeltaFrom {
		return fmt.Errorf("%s for %s, from %d old layers", d.Delta.Digest, d.Layer.Digest, len(d.Old))
	}
	for _, old := range d.Old {
		if _, err := old.ref(); err != nil || isImpossible(old) {
			return fmt.Errorf("%s needs %s of %.200q, with %d bytes", d.Delta.Digest, old.Digest, old.From, old.Size)
		}
	}
	return nil
}

// ref returns the name of a blob in the repository that is said to have it.
func (o Object) ref() (content.Ref, error) {
	repository, err := parseName(o.From + "@" + o.Digest.String())
	return repository.Blob(o.Digest), err
}
