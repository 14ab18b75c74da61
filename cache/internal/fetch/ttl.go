package fetch

import (
	"context"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// shortTTLsHint lists the registries whose central cache has short TTLs, so that a restarted site does not serve their tags for longer.
const shortTTLsHint = "short ttls"

func (f *Fetcher) restoreUpstreamTTLs() {
	f.policy.TrackUpstreamTTLs(strings.Fields(f.store.Catalog.Hint(shortTTLsHint))...)
}

// observingTTL returns ctx for a request to the source, whose response may have the TTL of a tag at a central cache.
func (f *Fetcher) observingTTL(ctx context.Context, tag Ref) context.Context {
	if tag.Tag == "" {
		return ctx
	}
	return content.WithTTLObserver(ctx, func(ttl time.Duration) {
		if f.policy.RecordUpstreamTTL(tag, ttl) {
			f.store.Catalog.LeaveHint(shortTTLsHint, strings.Join(f.policy.TrackUpstreamTTLs(tag.Registry), " "))
		}
	})
}
