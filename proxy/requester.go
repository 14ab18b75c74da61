package proxy

import (
	"context"
	"net/http"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// withRequester returns ctx with the client that pays for what this request costs at the upstream. That is its proven identity, or else the
// address of its connection, which only a trusted proxy can replace. It is not part of serve, whose stack frame lives as long as a client
// reads its response.
//
//go:noinline
func (h *Handler) withRequester(ctx context.Context, a *response) context.Context {
	r := &content.Requester{Address: peer(a.r), Agent: a.r.UserAgent(), Bulk: isBulk(a.r), Purpose: a.purpose()}
	id := a.identity
	if id == nil && h.Guard != nil && (h.ShareOf != nil || a.r.TLS != nil && len(a.r.TLS.PeerCertificates) > 0) {
		id, _ = h.Guard.Identify(a.r, false) // no rule has asked; after an error it has what is proven
	}
	if id != nil {
		who, user := id.Principal()
		r.Who, r.User = string(who), user
	}
	if r.Who == "" {
		r.Who = "network:" + r.Address
	}
	if h.ShareOf != nil && id != nil {
		r.Share = h.ShareOf(id, a.ask.ref.Registry)
	}
	return content.WithRequester(ctx, r)
}

// isBulk reports whether a request is from a copying tool, a scanner or an update bot. That is only a hint: it lowers what a client may
// spend, and the general limits apply to those that hide it.
func isBulk(r *http.Request) bool {
	switch name, _, _ := strings.Cut(r.UserAgent(), "/"); name {
	case "skopeo", "crane", "gcrane", "regclient", "trivy", "RenovateBot", "Renovate", "diun":
		return true
	case "tidepool": // export; with Via it is a downstream instance, which has all kinds of clients
		return len(r.Header["Via"]) == 0
	}
	return false
}

// purpose returns what a client wants from a manifest. Runtimes, builders and downstream instances follow their HEAD with a GET, so they
// must not be told a digest that cannot be fetched. Any other HEAD is taken for polling.
func (a *response) purpose() content.Purpose {
	switch {
	case a.ask.ref.Kind != content.KindManifest:
		return content.ToPull
	case a.r.Header.Get(content.InspectHeader) == "free":
		return content.ToInspect
	case a.r.Method != http.MethodHead || a.ask.ref.Tag == "" || isRuntime(a.r.UserAgent()) || strings.HasPrefix(a.r.UserAgent(), "tidepool/"):
		return content.ToPull
	}
	if kind := clientKindOf(a.r.UserAgent()); kind == &otherClient || kind.name == "go-containerregistry" {
		return content.ToPoll
	}
	return content.ToPull
}
