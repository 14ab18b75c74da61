package feature

import (
	"net/http"
	"slices"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy"
)

// Delivery is what a response counts as. The hit rate and the savings are sums of these, in the status, in reports, in the web UI and in
// the metrics.
type Delivery int

const (
	NoContent Delivery = iota // a failure, a HEAD request, or a look at an image
	Hit                       // an upstream's content that was cached or already being downloaded: it is saved
	Miss                      // an upstream's content that was downloaded for this request
	Pushed                    // pushed or imported content, which has no upstream: it is served, but not saved
)

// deliveryOf classifies a response.
func (h *Host) deliveryOf(x *proxy.Exchange) Delivery {
	isSent := x.Method == http.MethodGet && (x.Status == http.StatusOK || x.Status == http.StatusPartialContent)
	if !isSent || x.Ref.Registry == "" || x.Tier == "" {
		return NoContent
	}
	// Unlike IsInspection, this needs no permission, so that it covers the start page. Such a request cannot cost a pull.
	if x.Ref.Kind == content.KindManifest && slices.Contains(x.Request.Header[content.InspectHeader], "free") {
		return NoContent
	}
	isHosted := h.Live().Hosted(x.Ref.Registry)
	switch {
	case !isHosted && x.Tier == cache.FromUpstream.String(): // for a hosted registry, this tier is the bucket
		return Miss
	case !isHosted && !h.Store.IsPushed(x.Ref):
		return Hit
	case x.Ref.Kind > content.KindManifest: // a list of what was pushed, as the start page reads it
		return NoContent
	}
	return Pushed
}
