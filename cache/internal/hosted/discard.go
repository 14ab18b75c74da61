package hosted

import (
	"context"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// Without a pin, a hosted registry's content is in no list and is never served, and no deletion would reach it. Only eviction would.

// DiscardLater has the next clean-up delete the file of a digest that its repository has lost, unless something needs it by then.
func (s *Store) DiscardLater(ref content.Ref) { s.deleted.add(ref) }

// discardUnpinned deletes the content of some pins that no pin has any more. A member is left with such content when a repository moves away,
// or when it learns of a deletion after the others have freed its space. This does not wait for the next clean-up, because the queue is lost
// when the member stops.
func (s *Store) discardUnpinned(pins ...Pin) {
	for _, p := range pins {
		if !IsPushOwner(p.Owner) || !s.Hosted(p.Ref.Registry) {
			continue
		}
		for _, d := range append(p.Digests(), p.Ref.Digest) { // a deleted manifest is not a part of its pin
			if d.IsZero() || s.disk.Pins(d) > 0 || !s.disk.Holds(d) || s.find(UnusedOwner, p.Ref.At(d)) != nil {
				continue
			}
			s.DiscardLater(p.Ref.At(d))
			system.Wake(s.unpinned)
		}
	}
}

// keepDiscarding does the work of discardUnpinned until ctx ends.
func (s *Store) keepDiscarding(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.unpinned:
			s.discardDeleted(ctx)
		}
	}
}

// discardDeleted deletes the files of deleted manifests. The cache keeps the layers of any manifest that it has, and the pin that names
// one may be merged into another before it expires.
func (s *Store) discardDeleted(ctx context.Context) {
	gone := map[content.Ref][]content.Digest{}
	for _, ref := range s.deleted.take() {
		gone[ref.Repository()] = append(gone[ref.Repository()], ref.Digest)
	}
	s.cache.Delete(ctx, gone)
}
