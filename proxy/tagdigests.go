package proxy

import (
	"context"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// Before tidepool delete removes an image, it must know all of its tags. Lists for that command therefore include the digests.

const (
	maxTagDigests = 1001 // a page of the command, and the tag that shows that there is another
	tagsAtOnce    = 8    // each may be a request to the bucket
)

// wantsTagDigests reports whether a list of tags is for one of tidepool's commands, and comes from a single repository.
func (a *response) wantsTagDigests() bool {
	return field(a.r, content.ImportHeader) != "" && len(a.parsed.candidates) == 0
}

// resolveTags returns what HEAD requests for some tags would get. It omits those that fail, so that the client asks and gets the reason.
func (h *Handler) resolveTags(ctx context.Context, repo content.Ref, tags []string) map[string]content.Digest {
	ctx = content.WithDryRun(ctx, content.Probing, "")
	var mu sync.Mutex // guards digests
	digests := map[string]content.Digest{}
	var lookups errgroup.Group
	lookups.SetLimit(tagsAtOnce)
	for _, name := range tags {
		tag := repo.Repository().Tagged(name)
		if h.isFrozen(tag) { // ctx may force a revalidation
			continue
		}
		lookups.Go(func() error {
			if found, err := h.Store.Stat(ctx, tag); err == nil {
				mu.Lock()
				defer mu.Unlock()
				digests[name] = found.Digest
			}
			return nil
		})
	}
	_ = lookups.Wait() // none returns an error
	return digests
}
