package proxy

import (
	"context"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// withRevalidation returns ctx for a request that asks the registry although the answer is known, if the client wants that.
func (h *Handler) withRevalidation(ctx context.Context, a *response) context.Context {
	if len(a.r.Header[content.RevalidateHeader]) == 0 || h.isFrozen(a.parsed.ref) || slices.ContainsFunc(a.parsed.candidates, h.isFrozen) {
		return ctx
	}
	return content.WithAsking(ctx)
}

// isFrozen reports whether ref is a tag that keeps its first digest. The tags of signatures do not: an image may be signed again.
func (h *Handler) isFrozen(ref content.Ref) bool {
	return h.Frozen != nil && ref.Tag != "" && !strings.HasPrefix(ref.Tag, "sha256-") && h.Frozen(ref)
}
