package proxy

import (
	"context"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/access"
)

// omitsBlockedTags reports whether a client's list has only the tags that it can pull. Whoever manages a repository has to see all of them:
// clients that may delete, and the commands that import, delete, inspect or back up images.
func (h *Handler) omitsBlockedTags(a *response, repo content.Ref) bool {
	switch {
	case !h.Store.Restricts(repo.Repository()):
		return false
	case fromMember(a.r):
		return field(a.r, allowedOnlyHeader) != ""
	case field(a.r, content.ImportHeader) != "", field(a.r, content.InspectHeader) != "":
		return false
	case !h.pushes().accepts(repo), a.isSite(): // a site lists for all of its clients
		return true
	}
	_, mayDelete := h.pushes().may(a, access.Delete, repo)
	return !mayDelete
}

// tagList returns the tags of one repository after last that the client sees: at least the first n, or all if n is negative.
func (h *Handler) tagList(ctx context.Context, a *response, repo content.Ref, last string, n int) ([]string, cache.Found, error) {
	if !h.omitsBlockedTags(a, repo) {
		return h.everyTag(ctx, a, repo, last, n)
	}
	for wanted := n; ; wanted *= 2 {
		tags, found, err := h.everyTag(ctx, a, repo, last, wanted)
		if err != nil {
			return nil, found, err
		}
		isLast := wanted <= 0 || len(tags) < wanted
		if !isLast {
			tags, _ = paged(tags, wanted, last) // any further ones are not contiguous
		}
		if allowed := h.Store.AllowedTags(ctx, repo, tags); isLast || len(allowed) >= n {
			return allowed, found, nil
		}
	}
}
