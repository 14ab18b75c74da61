package pins

import (
	"context"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/node"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
)

const (
	storedPath     = "/warm/stored" // POST: digests → those that the member has on disk
	storedPageSize = 10_000         // digests per request
)

// warmStore is the warmer's store. It also knows about content on other members and in the bucket.
type warmStore struct {
	announcingStore
	cluster        *node.Node
	hasBucketCache bool
	timeout        time.Duration // for other members
}

// Lacking takes refs that are not on this disk, and returns those that are known to be stored nowhere else.
func (s warmStore) Lacking(ctx context.Context, refs []content.Ref) (lacking []content.Ref) {
	if s.hasBucketCache {
		return nil // the bucket keeps what the disk evicts
	}
	if s.cluster == nil {
		return refs
	}
	for page := range slices.Chunk(refs, storedPageSize) {
		lacking = append(lacking, s.lackingInCluster(ctx, page)...)
	}
	return lacking
}

// lackingInCluster asks the owners first, which usually have everything, and then all members about the rest.
func (s warmStore) lackingInCluster(ctx context.Context, refs []content.Ref) []content.Ref {
	owned := map[string][]content.Digest{}
	for _, ref := range refs {
		owner := s.cluster.Owner(ref)
		owned[owner] = append(owned[owner], ref.Digest)
	}
	stored, silent := shared.Gather(ctx, s.cluster, s.timeout, func(ctx context.Context, member string, has *[]content.Digest) error {
		if len(owned[member]) == 0 {
			return nil
		}
		return s.cluster.Ask(ctx, member, storedPath, owned[member], has)
	})
	for _, member := range silent { // it may be slow, which is no evidence of a loss
		stored[member] = owned[member]
	}
	refs = withoutStored(refs, stored)
	if len(refs) == 0 {
		return nil
	}
	rest := make([]content.Digest, len(refs))
	for i, ref := range refs {
		rest[i] = ref.Digest
	}
	stored, _ = shared.AskAll[[]content.Digest](ctx, s.cluster, s.timeout, storedPath, rest)
	return withoutStored(refs, stored)
}

func withoutStored(refs []content.Ref, byMember map[string][]content.Digest) []content.Ref {
	stored := map[content.Digest]bool{}
	for _, digests := range byMember {
		for _, d := range digests {
			stored[d] = true
		}
	}
	return slices.DeleteFunc(refs, func(ref content.Ref) bool { return stored[ref.Digest] })
}

func (s *service) answerStored(_ context.Context, digests []content.Digest) ([]content.Digest, error) {
	return slices.DeleteFunc(digests, func(d content.Digest) bool { return d.IsZero() || !s.Store.Holds(d) }), nil
}
