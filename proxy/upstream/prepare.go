package upstream

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// A first pull needs three servers, one after another: the token server, the registry and its storage. A connection to each takes two round
// trips, so the next one is opened while the current request is under way.

// storageConnections is enough for the three layers that runtimes request at a time.
const storageConnections = 3

// Prepare gets the token and the connections for blobs of these sizes, which are about to be requested from the repository of ref. It sends
// no other request, and leaves errors for the real ones to find.
func (r *Registries) Prepare(ctx context.Context, ref content.Ref, sizes []int64) {
	c, err := r.clientFor(ref, content.Whole)
	if err != nil || c.conf.CallerTTL > 0 {
		return
	}
	endpoints, _ := order(c.endpoints)
	if len(endpoints) == 0 || c.isMetered(endpoints[0]) {
		return
	}
	e := endpoints[0]
	for _, size := range sizes {
		c.connectForBlob(e, size)
	}
	var tokens sync.WaitGroup
	if q := content.InquiryOf(ctx); q != nil && q.Host == e.origin.host && q.Prior != content.ProvenPublic {
		tokens.Go(func() { c.prepareToken(newAnonymousPass(true).context(ctx), e, ref) })
	}
	c.prepareToken(ctx, e, ref)
	tokens.Wait()
	c.connectToRegistry(e)
}

// prepareToken gets the token for the repository of ref, if the endpoint is known to want one.
func (c *registryClient) prepareToken(ctx context.Context, e *endpoint, ref content.Ref) {
	challenge := e.knows().login
	if challenge.scheme != bearer {
		return
	}
	ctx, cancel := c.withDocumentTimeout(waitingSince(ctx, time.Now()), e)
	defer cancel()
	q := (&blobRanges{ref: ref}).query()
	if granted, err := c.identify(ctx, e, q); err == nil {
		defer granted.release()
		_, _ = c.authorizationFor(ctx, e, granted.login, challenge, q, "")
	}
}

func isSmall(size int64) bool { return size > 0 && size <= content.SmallBlob }

// connectToRegistry prepares for the request that follows a token. Another registry that an endpoint has redirected to is left out, because it
// must not get the endpoints' TLS settings.
func (c *registryClient) connectToRegistry(e *endpoint) {
	if slices.Contains(c.endpoints, e) && !c.isMetered(e) {
		c.guard.preconnect(context.Background(), c.transports[transportKind{own: true}], e.origin, 1)
	}
}

// expectBlobs is connectForBlob if a client that needs an image's layers is waiting for the request in ctx.
func (c *registryClient) expectBlobs(ctx context.Context, e *endpoint, sizes ...int64) {
	if content.RequesterOf(ctx).Runs && !isBackground(ctx) && !c.isMetered(e) {
		for _, size := range sizes {
			c.connectForBlob(e, size)
		}
	}
}

// connectForBlob prepares for blobs of about one size, at the server that has sent the earlier ones. An unknown size counts as large.
func (c *registryClient) connectForBlob(e *endpoint, size int64) {
	byDigest := context.WithValue(context.Background(), byDigestKey{}, true)
	switch known := e.knows(); {
	case known.redirectsBlobs() && isSmall(size):
		c.guard.preconnect(byDigest, c.transports[smallBlobs], known.storage, 1)
	case known.redirectsBlobs():
		c.guard.preconnect(byDigest, c.transports[transportKind{blob: true}], known.storage, storageConnections)
	case known.sendsLargeBlobs && !known.http2:
		c.guard.preconnect(context.Background(), c.transports[transportKind{own: true, blob: true}], e.origin, storageConnections)
	}
}
