package node

import (
	"context"
	"net/http"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
)

const (
	cachedPath    = "/cached-parts" // cachedQuestion → digests
	cachedTimeout = time.Minute     // each member reads all of its tags
)

type cachedQuestion struct {
	Registry string           `json:"registry"`
	Digests  []content.Digest `json:"digests"`
}

// ServeCached adds the route at which other members ask for cluster.Claims.PartsOfCachedTags.
func (n *Node) ServeCached(members *http.ServeMux) {
	members.Handle("POST "+cachedPath, shared.Answer(func(ctx context.Context, q cachedQuestion) ([]content.Digest, error) {
		return n.Claims.PartsOfCachedTags(ctx, q.Registry, q.Digests), nil
	}))
}

// cachedElsewhere implements cluster.ClaimOptions.CachedElsewhere.
func (n *Node) cachedElsewhere(ctx context.Context, registry string, digests []content.Digest) (cached []content.Digest, isComplete bool) {
	answers, silent := shared.AskAll[[]content.Digest](ctx, n, cachedTimeout, cachedPath, cachedQuestion{registry, digests})
	for _, more := range answers {
		cached = append(cached, more...)
	}
	return cached, len(silent) == 0
}
