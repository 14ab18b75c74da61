package proxy

import (
	"context"
	"net/http"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// maxHops is the longest chain of proxies that is accepted. A longer one is assumed to be a loop that the proxies in it do not detect.
const maxHops = 16

// checkLoop returns an error if a request has already passed through this instance. Otherwise it returns the request's context with the
// Via header added, so that upstream requests carry the header on.
func (h *Handler) checkLoop(r *http.Request) (context.Context, error) {
	lines := r.Header["Via"]
	if len(lines) == 0 {
		return r.Context(), nil
	}
	via := strings.Join(lines, ", ")
	hops := 0
	for hop := range strings.SplitSeq(via, ",") {
		hops++
		fields := strings.Fields(hop) // the protocol, then the name of the proxy (RFC 9110, section 7.6.3)
		isThisInstance := len(fields) > 1 && fields[1] == h.ID
		if isThisInstance || hops > maxHops {
			return nil, refuse(looped, "the request came here in a loop, through %s: an upstream of this instance leads back to it", via)
		}
	}
	return content.WithHops(r.Context(), via), nil
}
