package inuse

import (
	"cmp"
	"context"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/internal/fetch"
)

// A silent probe is no evidence of an outage: a cold Nexus, for example, responds only when it has fetched the whole layer. So while a probe
// is overdue, a control request asks for one byte of a layer of the earlier image. Clients get that image only if the control fails too.

const (
	// controlTimeout ends the control together with the clients' wait for the probe.
	controlTimeout = probeTimeout - fetch.BriefWait
	// controlCountsFor is how long its result applies to a probe that stays silent.
	controlCountsFor = time.Minute
)

// controlResult is the outcome of the last control request for an image.
type controlResult struct {
	hasFailed bool
	at        time.Time
}

// startControl sends the control request for an image, unless a recent one still counts. The function that it returns waits for the result.
func (f *fallback) startControl(ctx context.Context, image Request, layer func(context.Context) Ref) (hasFailed func() bool) {
	send := func(ctx context.Context) (bool, error) {
		if last, ok := f.controlResults.Peek(image.Ref); ok && time.Since(last.at) < controlCountsFor {
			return last.hasFailed, nil
		}
		if layer == nil || f.options.CheckBlobs == nil {
			return false, nil
		}
		ctx, cancel := context.WithTimeout(image.Context(ctx), controlTimeout)
		defer cancel()
		var err error
		if blob := layer(ctx); !blob.Digest.IsZero() {
			err = f.options.CheckBlobs(ctx, blob)
		}
		f.controlResults.Add(image.Ref, controlResult{err != nil, time.Now()})
		if err != nil {
			f.lastProbeFailed.Begin(image.Ref, FailureLasts)
			f.log.Warn("the registry sends neither a new image nor an earlier one", zap.Stringer("image", image.Ref), zap.Error(err))
		}
		return err != nil, nil
	}
	f.controls.Start(ctx, image.Ref, send)
	return func() bool {
		hasFailed, _, _ := f.controls.Do(ctx, image.Ref, probeTimeout, send)
		return hasFailed
	}
}

// largestBlob returns the blob that is most likely to come from the same server as new layers; zero if none is known.
func (s state) largestBlob(image Ref) Ref {
	if len(s.blobs) == 0 {
		return Ref{}
	}
	return slices.MaxFunc(s.blobs, func(a, b Entry) int { return cmp.Compare(a.Size, b.Size) }).in(image)
}
