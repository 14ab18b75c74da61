package disk

import (
	"math"
	"runtime"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// Content is evicted in the order in which it is worth least. Each request makes a file worth keeping until a certain amount
// of new content was stored, and the more requests there were, the longer. Small files are kept longer than large ones,
// because for the space of one large file many small ones can answer requests. So
//
//	worth = clock at the last request + requests × ∜(typicalSize / size) × budget / requestsPerDisk
//
// where the clock counts the bytes of new content. This is GreedyDual-Size-Frequency with the fourth root of the size. With the
// square root, more bytes come from the registry; without the size, a fifth more requests go there. The other constants are
// round numbers. Half or twice of each changes the bytes from the registry by less than 2% in bench/policy.
const (
	// maxUses is how many requests count. So content that was popular once goes after maxUses/requestsPerDisk times the
	// budget of new content.
	maxUses = 15
	// requestsPerDisk says that one request keeps a typical layer until content for a quarter of the budget was stored.
	requestsPerDisk = 4
	// singleRequestShare is how much the clock advances for content that was requested only once, compared with other new
	// content. Most of it will never be requested again. So layers with two requests outlive one-off content of twice the
	// budget. If only requested content counted, old popular content would never go from a disk that is large enough for
	// all of that.
	singleRequestShare = 8 // an eighth
	// An eviction was premature if its content is downloaded again before an eighth of the budget has followed it. Files that used to be
	// popular are then crowding out new ones, so such a download advances the clock by prematureAging times its size, which moves the
	// order towards LRU. Stronger aging helps short-lived images further, but evicts more manifests.
	prematureShare = 8
	prematureAging = 16
	// copyDiscount is how many requests for a copy of another member's content are worth one for this member's own. Losing a copy costs a
	// transfer within the cluster rather than a download. Copies that always went first would save almost nothing on a full disk.
	copyDiscount = 3
	// Files are compared by the steps in which typicalSize differs from theirs. A typical layer has 16 MiB; a file takes at
	// least a block of 4 KiB.
	typicalSizeBits, minSizeBits, maxSizeBits = 24, 12, 40
)

// Reserve reserves n bytes for pushed content, and evicts cached content if necessary.
func (b *Index) Reserve(n int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.reserve(n, Firm)
}

// reserveFor is Reserve for a download, which displaces only what ranks lower.
func (b *Index) reserveFor(d content.Digest, n int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	strength := b.strengthOf(d)
	released := b.releasedImages
	ok := b.reserve(n, strength)
	if strength == Yielding && b.releasedImages > released {
		b.noteContested(d, n)
	}
	return ok
}

// reserve evicts nothing if n bytes cannot fit. If the index is already over its budget, another eviction is running, and the caller
// waits only for its own n bytes. b.mu must be held.
func (b *Index) reserve(n int64, strength Shield) bool {
	if b.fixed()+b.shieldedFrom(strength)+n > b.budget || !b.displace(max(b.budget, b.used())-n, strength) {
		return false
	}
	b.reservedBytes += n
	return true
}

// firstLimit returns the maximum size of a blob that is downloaded now. One that needs more than half of the disk is stored at its first
// request only if there is free space. Most of these are never requested again, and nearly everything else would be evicted for them.
func (b *Index) firstLimit(d content.Digest) int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	strength := b.strengthOf(d)
	limit := int64(NoEnd)
	if strength == Unshielded && b.shieldOf(Key{Digest: d}) == Unshielded {
		limit = max(b.budget/2, b.budget-b.used())
	}
	if shielded := b.shieldedFrom(strength); shielded > 0 {
		limit = min(limit, b.budget-b.pinnedBytes-shielded)
	}
	return limit
}

// shrink evicts any cached content until at most limit bytes are used. b.mu must be held, and is unlocked in between.
func (b *Index) shrink(limit int64) bool { return b.displace(limit, Firm) }

// displace is shrink without breaking shields above strength. It evicts a little more unprotected content than necessary, so that not
// every new blob causes an eviction.
func (b *Index) displace(limit int64, strength Shield) bool {
	if b.used() > limit && b.evictionDisabled == 0 {
		floor := b.floor()
		b.evict(max(limit-b.budget/64, floor))
		for b.used() > max(limit, floor) && b.oldest(setAside) != 0 && b.releaseImage(strength) {
			b.evict(max(limit, floor))
		}
	}
	return b.used() <= limit
}

// evict evicts unprotected content until at most limit bytes are used. b.mu must be held. It
// is unlocked after each batch.
func (b *Index) evict(limit int64) {
	for left := b.count; b.evictBatch(limit, setAside) && left > 0; left -= batchSize {
		b.yieldLock()
	}
}

// evictBatch is evict for one batch of the lists before end. It reports whether there may be more. It skips files with readers: their space would
// become free only after the last reader. b.mu must be held.
func (b *Index) evictBatch(limit int64, end id) (more bool) {
	if b.evictionDisabled > 0 {
		return false
	}
	var read []id
	defer func() {
		for _, i := range read {
			b.place(i)
		}
	}()
	for range batchSize {
		i := b.leastOf(firstCopyStep, end)
		if i == 0 || b.used() <= limit {
			return false
		}
		if b.setAsideIfProtected(i) {
			continue
		}
		if e := b.entries[i]; e != nil && e.readers > 0 {
			read = append(read, i)
			b.unlink(i) // only for now, so that the next one can be evicted
			continue
		}
		b.noteEvicted(i)
		b.remove(i)
	}
	return true
}

// evictSome evicts a small part of the content. It is used when the disk reports that it is full although the budget is
// not used up. Inodes or a quota may have run out.
func (b *Index) evictSome() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.evict(max(b.used()-max(1, b.storedBytes/64), b.used()-b.cached()+b.share()))
}

// setBudget sets the configured budget, and the number of bytes that the file system can still store. That number may
// be negative. It reports whether content had to be evicted.
func (b *Index) setBudget(wanted, more int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	before := b.evicted
	b.configured, b.budget = wanted, max(0, min(wanted, b.used()+more))
	b.mostCached = max(b.mostCached, b.cached())
	b.shrink(b.budget)
	return b.evicted > before
}

// isShortOfSpace reports whether other files leave less than what stays.
func (b *Index) isShortOfSpace() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.floor() > b.budget
}

// leastOf returns the record that is worth least in a range of lists, or 0 if they are empty. b.mu must be held.
func (b *Index) leastOf(first, end id) (least id) {
	leastWorth := math.Inf(1)
	for list := first; list < end; list++ {
		i := b.oldest(list)
		if i == 0 {
			continue
		}
		if worth := float64(b.at(i).touched) + weightOf(list)*float64(b.configured)/requestsPerDisk; worth < leastWorth {
			least = i
			leastWorth = worth
		}
	}
	return least
}

// weightOf returns what the files of a list are worth, in requests for a typical layer.
func weightOf(list id) float64 {
	if list < firstStep {
		return weightOf(list+steps) / copyDiscount
	}
	return math.Exp2(float64(int(list)-int(middleStep)) / 2)
}

// yieldLock unlocks the mutex for a moment, so that waiting goroutines get it. They may change anything. b.mu must be held.
func (b *Index) yieldLock() {
	b.mu.Unlock()
	runtime.Gosched()
	b.mu.Lock()
}
