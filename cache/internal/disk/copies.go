package disk

import "github.com/tidepool-oci/tidepool/cache/content"

// A copy of another member's content is worth what it saves. Losing it never costs a download, only a transfer from a member that has it.
const (
	// A zone's only copy saves traffic between zones, which costs money, and would save almost none on a full disk if it always went
	// first. So it competes with this member's own content, but at a lower weight. It also ages faster, because weights hardly count
	// when the trust is low.
	copyWeight = 0.5
	copyAging  = 3
	// A local copy saves only traffic within the zone, so it is evicted before anything else. The exception is the most valuable ones,
	// up to a 64th of the budget: they spread the load of a layer that everybody pulls.
	localCopyShare = 64
)

// isLocal marks record.shield if another member of the same zone has the content.
const isLocal Shield = 1 << 6

func (r *record) isLocalCopy() bool { return r.keeping == HotCopy && r.shield&isLocal != 0 }

// RankCopy records whether a copy could be fetched again from within this member's zone.
func (b *Index) RankCopy(d content.Digest, isInZone bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	i := b.find(Key{Digest: d})
	r := b.at(i)
	if r.keeping != HotCopy || r.isLocalCopy() == isInZone {
		return
	}
	b.account(i, -1)
	r.shield ^= isLocal
	b.account(i, 1)
	b.place(i)
}

// EvictCopiesFor frees n bytes for content that another member hands over, at the expense of unprotected copies only: the newcomer is no more
// valuable than what this member alone has. The bytes stay promised until done is called, so concurrent transfers cannot share them.
func (b *Index) EvictCopiesFor(n int64) (done func(), ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	limit := b.budget - b.promisedBytes - n
	for left := b.count; left > 0 && b.used()-b.spareBytes <= limit && b.evictBatch(limit, firstStep); left -= batchSize {
	}
	if b.used() > limit {
		return nil, false
	}
	b.promisedBytes += n
	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.promisedBytes -= n
	}, true
}
