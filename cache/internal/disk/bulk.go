package disk

import "github.com/tidepool-oci/tidepool/cache/content"

// A scanner may read more than the whole disk holds, and most of that is never requested again. So a layer that a bulk client has read
// once is on probation: it does not age other content, and it is evicted before anything that was requested within the last half of the
// disk's turnover. Its next request, or another client's use of its image, makes it ordinary content.

// isOnProbation marks record.shield while a layer is on probation.
const isOnProbation Shield = 1 << 5

// Up to an allowance, layers on probation compete like others. Otherwise a busy cache would download every image twice that is scanned or
// copied just before its rollout. As in ARC, the allowance grows when such layers come back after their eviction, and shrinks when they
// do not.
const (
	minAllowanceShare = 4 // the allowance is at least this fraction of the unprotected content
	allowanceGain     = 4 // a layer that comes back adds this multiple of its size
	allowanceDecay    = 8 // a layer that is evicted subtracts this fraction of its size
)

func (r *record) onProbation() bool { return r.shield&isOnProbation != 0 }

// needsProbation reports whether new content begins on probation. Content that was evicted only recently does not, so a bulk client that
// keeps coming back costs at most one more download. b.mu must be held.
func (b *Index) needsProbation(k Key, size int64, client Client) bool {
	if client != Bulk || size <= maxManifestSize {
		return false
	}
	g, wasEvicted := b.ghostOf(k.Digest)
	return !wasEvicted || b.evictedBytes-g.after > b.budget/2
}

// setProbation begins or ends a record's probation. The caller must place it afterwards. b.mu must be held.
func (b *Index) setProbation(i id, onProbation bool) {
	r := b.at(i)
	if r.onProbation() == onProbation {
		return
	}
	b.account(i, -1)
	r.shield ^= isOnProbation
	b.account(i, 1)
	if !onProbation {
		b.clock += r.size
	}
}

// EndProbation counts a use of those layers that are on probation, and leaves other content alone.
func (b *Index) EndProbation(layers []content.Digest) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, d := range layers {
		if i := b.find(Key{Digest: d}); i != 0 && b.at(i).onProbation() {
			b.setProbation(i, false)
			b.countUse(i)
		}
	}
}

// adjustAllowance changes the learned part of the allowance. b.mu must be held.
func (b *Index) adjustAllowance(bytes int64) {
	b.probationAllowance = min(max(b.probationAllowance+bytes, 0), b.budget/2)
}

// probationWorth returns what a layer on probation is worth before its age is subtracted. b.mu must be held.
func (b *Index) probationWorth() float64 {
	if b.probationBytes > b.bytesByShield[Unshielded]/minAllowanceShare+b.probationAllowance {
		return -float64(b.configured) / 2
	}
	return b.trust.level * float64(b.configured) / usesPerDisk
}
