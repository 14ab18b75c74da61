package upstream

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// A request for a new layer that stays silent does not show whether the registry hangs, or is fetching that layer from its own upstream, as
// Nexus does. A control request for a layer that the registry has supplied before tells the two apart.

type blobControlKey struct{}

func isBlobControl(ctx context.Context) bool { return ctx.Value(blobControlKey{}) != nil }

// progressCheckEvery is how often a control request looks for bytes of other downloads.
const progressCheckEvery = 250 * time.Millisecond

// CheckBlobs requests one byte of a blob that its registry has supplied before. It returns an error only with evidence that the registry
// supplies no blobs now: at all endpoints, that request has failed or was still silent when ctx ended, and no download has received anything.
func (r *Registries) CheckBlobs(ctx context.Context, blob content.Ref) error {
	c, err := r.clientFor(blob, content.Want{N: 1})
	if err != nil { // it has no upstream, or is in offline mode
		return nil
	}
	ctx, cancel := context.WithCancel(context.WithValue(ctx, blobControlKey{}, true))
	defer cancel()
	readsBefore := c.blobReads.Load()
	endpoints, _ := order(c.endpoints)
	results := make(chan error, len(endpoints))
	for _, e := range endpoints {
		go func() { results <- c.controlBlob(ctx, e, blob) }()
	}
	progress := time.NewTicker(progressCheckEvery)
	defer progress.Stop()
	err = errNoEndpoint
	for pending := len(endpoints); pending > 0 && err != nil; {
		select {
		case err = <-results:
			pending--
		case <-progress.C:
		}
		if c.blobReads.Load() != readsBefore {
			return nil
		}
	}
	if err != nil {
		return fmt.Errorf("%s supplies no layers, and is %w: %v", c.name, content.ErrUnavailable, err)
	}
	return nil
}

// controlBlob makes the control request at one endpoint. It uses a new connection and takes no download slot, so that it does not wait for
// this process. If it would have to wait for the rate limit, it could prove nothing, and is not sent.
func (c *registryClient) controlBlob(ctx context.Context, e *endpoint, blob content.Ref) error {
	if e.limiter.Scarcity() == content.Exhausted {
		return nil
	}
	ctx, cancel := context.WithCancelCause(context.WithValue(ctx, forBlob{}, true))
	defer cancel(context.Canceled)
	a, err := (&blobRanges{client: c, e: e, ref: blob}).ask(withMonitor(ctx, c.extraMonitor(cancel)), content.Want{N: 1})
	if err == nil {
		defer a.Body.Close()
		var n int64
		if n, err = io.CopyN(io.Discard, a.Body, 1); n > 0 || err == io.EOF { // a CDN may send a header and nothing else
			return nil
		}
	}
	status := faultOf(err).status
	if hasResponded := status != 0 && status < http.StatusInternalServerError; hasResponded || errors.Is(err, content.ErrLimited) {
		return nil
	}
	return err
}
