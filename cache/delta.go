package cache

import (
	"context"
	"io"

	"github.com/tidepool-oci/tidepool/cache/internal/delta"
)

// A delta describes a gzip layer by its difference from older layers. Package delta explains these types and functions.
type (
	DeltaLayer  = delta.Layer
	DeltaTarget = delta.Target
)

// The errors of MakeDelta and ApplyDelta.
var (
	ErrDeltaUnfit   = delta.ErrUnfit
	ErrDeltaDamaged = delta.ErrDamaged
)

// MakeDelta writes the delta that gives a layer from old ones.
func MakeDelta(ctx context.Context, w io.Writer, layer io.ReaderAt, target DeltaTarget, old []DeltaLayer) error {
	return delta.Make(ctx, w, layer, target, old)
}

// ApplyDelta writes the layer that a delta describes. The caller must verify its digest.
func ApplyDelta(ctx context.Context, w io.Writer, d io.Reader, target DeltaTarget, old []DeltaLayer) error {
	return delta.Apply(ctx, w, d, target, old)
}
