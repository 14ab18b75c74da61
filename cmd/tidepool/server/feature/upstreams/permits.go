package upstreams

import (
	"context"
	"errors"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

const permitPath = "/upstreams/permit" // upstream.Permit → *content.LimitedError

var errNoMemberReady = errors.New("no member is ready")

// askPermit asks the member that the ring gives the registry's name to. If that does not respond, all members ask the same next one.
func (s *service) askPermit(ctx context.Context, p upstream.Permit) (refusal *content.LimitedError, err error) {
	err = errNoMemberReady
	for _, member := range s.Cluster.Router.Order(content.Ref{Registry: p.Registry}) {
		if member == s.Cluster.Self() {
			return nil, nil // its own limiter has counted the request
		}
		if err = s.Cluster.AskPatiently(ctx, member, permitPath, p, &refusal); err == nil {
			break
		}
	}
	return refusal, err
}
