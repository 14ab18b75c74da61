package upstream

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/internal/chain"
	"github.com/tidepool-oci/tidepool/proxy/upstream/internal/quota"
)

// ErrOnlyPulls means that the registry is a tidepool that has only copies of an upstream's images, and so takes no changes of them.
var ErrOnlyPulls = errors.New("only serves pulls")

// tidepoolReason returns why another tidepool refuses a request, if that matters to the caller. The reason is in the Cache-Status header
// (RFC 9211), because the answer to a HEAD request has no body.
func tidepoolReason(r *response) error {
	switch statuses, isTidepool := tidepoolStatus(r); {
	case isTidepool && r.StatusCode == http.StatusMethodNotAllowed:
		return ErrOnlyPulls
	case slices.Contains(statuses, "detail=not-stored"):
		return content.ErrNotHeld
	case slices.Contains(statuses, "detail=recalled"):
		return content.ErrRecalled
	case slices.Contains(statuses, "detail=new"):
		return content.ErrNew
	case slices.Contains(statuses, "detail=unsigned"):
		return content.ErrUnsigned
	case slices.Contains(statuses, "fwd=uri-miss; detail=refusing"):
		return content.ErrRefusing
	}
	return nil
}

// isOffline reports whether another tidepool answers 404 only because it is in offline mode.
func isOffline(r *response) bool {
	statuses, _ := tidepoolStatus(r)
	return slices.Contains(statuses, "detail=offline")
}

// isUnconfirmed reports whether another tidepool answers for a tag from its store, because its own upstream is down.
func isUnconfirmed(header http.Header) bool {
	return slices.ContainsFunc(header.Values("Warning"), func(w string) bool { return strings.HasSuffix(w, ` cannot be asked at present"`) })
}

// tidepoolStatus returns the parameters in Cache-Status of each tidepool that an answer has passed, and whether there is any.
func tidepoolStatus(r *response) (statuses []string, isTidepool bool) {
	for status := range strings.SplitSeq(strings.Join(r.Header.Values("Cache-Status"), ","), ",") {
		if cache, parameters, _ := strings.Cut(status, ";"); strings.TrimSpace(cache) == "tidepool" {
			statuses = append(statuses, strings.TrimSpace(parameters))
		}
	}
	return statuses, len(statuses) > 0
}

// markForCentralCache adds what another tidepool needs to know about a request: see package chain. The priority cannot wait until
// the endpoint is known to be one, because a burst of first requests would spend the central cache's reserve.
func (e *endpoint) markForCentralCache(ctx context.Context, header http.Header) {
	known := e.knows()
	mayBeTidepool := known.tidepool || !known.content && e.site().isZero()
	if mark := priorityOf(ctx); mark != "" && mayBeTidepool {
		header.Set(chain.PriorityHeader, mark)
	}
	if content.AskingOf(ctx) && known.tidepool {
		header.Set(content.RevalidateHeader, "1")
	}
	if isBlobControl(ctx) && known.tidepool {
		header.Set(chain.ControlHeader, "1")
	}
}

func priorityOf(ctx context.Context) string {
	switch requester := content.RequesterOf(ctx); {
	case requester.Bulk && !requester.Prefetches:
		return chain.Bulk
	case requester.Who == "", requester.Prefetches:
		return chain.Background
	case requester.Crawls:
		return chain.Crawler
	}
	return ""
}

// centralLimitOf returns how many pulls a central cache has left for this site, or nil if it does not say.
func centralLimitOf(header http.Header) *quota.Reading {
	return readingOf(header.Get(chain.LimitHeader), header.Get(chain.RemainingHeader))
}

// hasCostCentralCache reports whether a central cache had to fetch the content of a response.
func hasCostCentralCache(r *response) bool {
	statuses, _ := tidepoolStatus(r)
	return slices.ContainsFunc(statuses, func(status string) bool {
		return strings.Contains(status, "detail=upstream") || strings.Contains(status, "detail=changed")
	})
}
