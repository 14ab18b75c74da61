package server

import (
	"context"
	"slices"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
)

// importedPath is where members ask each other whether a tag was imported.
const importedPath = "/imported"

// importFinder lets an air-gapped site serve an image that it has imported under a later name of an alias or a virtual upstream.
type importFinder struct {
	*cache.Cache
	host *feature.Host
}

// StandsIn is called by content.Route. Two spellings of a host stand in for each other unless both are upstreams.
func (f importFinder) StandsIn(ctx context.Context, skipped []content.Ref, place content.Ref, isOffline bool) bool {
	down := skipped[0]
	isRespelled := place.Repo == down.Repo && f.host.Live().Preferred(place.Registry) == down.Registry
	return isRespelled || isOffline && f.importStandsIn(ctx, skipped, place)
}

// importStandsIn reports whether place has an import that may serve a name. Only the top-level setting marks a site as air-gapped, because
// operators use the other offline switches during outages. A tag that is merely cached never stands in: anybody may have published it.
func (f importFinder) importStandsIn(ctx context.Context, skipped []content.Ref, place content.Ref) bool {
	live := f.host.Live()
	if !live.Config.Offline || slices.ContainsFunc(skipped, func(ref content.Ref) bool { return live.Config.AsksCallers(ref.Registry) }) {
		return false
	}
	if !place.Mutable() || live.Hosted(place.Registry) {
		return true
	}
	isHere, _ := f.isImported(ctx, place)
	return isHere || shared.AskAny[bool](ctx, f.host.Cluster, f.host.Timing.MemberTimeout, importedPath, place)
}

func (f importFinder) isImported(_ context.Context, tag content.Ref) (bool, error) {
	_, found := f.FindPin(cache.PushOwner, tag)
	return found, nil
}

func (r *Server) imports() importFinder { return importFinder{r.host.Store, r.host} }
