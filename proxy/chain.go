package proxy

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/internal/chain"
)

// This file is the central cache's side of the protocol that package chain describes.

// scopeFor returns what an error response of this instance applies to. An upstream's outage or limit affects only the requested object,
// because other objects may be cached.
func scopeFor(status int, err error) chain.Scope {
	for _, kind := range []error{content.ErrWithheld, content.ErrRecalled, content.ErrNew, content.ErrUnsigned, content.ErrLimited} {
		if errors.Is(err, kind) {
			return chain.Object
		}
	}
	switch {
	case errors.Is(err, content.ErrClosed):
		return chain.Endpoint
	case status == http.StatusUnauthorized:
		return chain.Account
	case status == http.StatusForbidden:
		return chain.Repository
	}
	return chain.Object
}

// isMarkedAsBulk reports whether a site has lowered a request's priority. Its background work counts as bulk too: unlike this instance's
// own, it must stay within the site's share.
func isMarkedAsBulk(r *http.Request) bool {
	mark := field(r, chain.PriorityHeader)
	return mark == chain.Bulk || mark == chain.Background
}

// describeForSite adds what a site needs to know about a manifest to the response. That is computed just before the header is sent, so as to
// include the effects of this request.
func (h *Handler) describeForSite(a *response, site content.Requester) {
	a.beforeHeader = func() {
		if a.parsed.ref.Tag != "" {
			ttl := content.NoTTL
			for _, tag := range a.parsed.allRefs() {
				ttl = min(ttl, h.Store.TTL(tag))
			}
			a.set(content.TTLHeader, content.FormatTTL(ttl))
		}
		if h.PullsLeft == nil {
			return
		}
		if left, limit, window := h.PullsLeft(a.parsed.ref.Registry, site); limit > 0 {
			a.set(chain.LimitHeader, fmt.Sprintf("%d;w=%d", limit, window/time.Second))
			a.set(chain.RemainingHeader, strconv.Itoa(left))
		}
	}
}

// isControl reports whether a site wants to know if the registry of a blob supplies layers.
func (h *Handler) isControl(a *response) bool {
	return a.parsed.ref.Kind == content.KindBlob && h.CheckBlobs != nil && a.isSite() && len(a.r.Header[chain.ControlHeader]) > 0
}

// replyToControl stays silent for as long as the registry does.
func (h *Handler) replyToControl(ctx context.Context, a *response) error {
	for _, blob := range a.parsed.allRefs() {
		ctx, err := h.withTarget(ctx, a, blob)
		if err != nil {
			return err
		}
		if err := h.CheckBlobs(ctx, blob); err != nil {
			return err
		}
	}
	a.w.Header()["Cache-Status"] = statusLocal
	a.status = http.StatusNoContent
	return nil
}
