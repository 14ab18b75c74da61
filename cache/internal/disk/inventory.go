package disk

import "github.com/tidepool-oci/tidepool/cache/content"

// SetRetention sets how long stored content is kept, and reports whether that was a change.
func (b *Index) SetRetention(d content.Digest, k Keeping) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	i := b.find(Key{Digest: d})
	return i != 0 && b.setRetention(i, k)
}

// Pin protects content from eviction, whether it is stored already or will be later. Pins are counted, so each needs
// its own Unpin.
func (b *Index) Pin(digests []content.Digest) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, d := range digests {
		if i := b.find(Key{Digest: d}); i != 0 {
			b.setRetention(i, Kept)
		}
		b.changePins(d, 1)
	}
}

// Unpin removes one pin of each digest.
func (b *Index) Unpin(digests []content.Digest) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, d := range digests {
		b.changePins(d, -1)
	}
	b.shrink(b.budget)
}

// changePins changes the number of pins of d by n. b.mu must be held.
func (b *Index) changePins(d content.Digest, n int32) {
	i := b.find(Key{Digest: d})
	if i != 0 {
		b.account(i, -1)
	}
	if b.pinned[d.Short()] += n; b.pinned[d.Short()] == 0 {
		delete(b.pinned, d.Short())
	}
	if i != 0 {
		b.account(i, 1)
		b.place(i)
		b.notifyPressure()
	}
}

// CountPushed changes by n how many pins of each digest keep pushed content.
func (b *Index) CountPushed(digests []content.Digest, n int32) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, d := range digests {
		i := b.find(Key{Digest: d})
		if i != 0 {
			b.account(i, -1)
		}
		if b.pushed[d.Short()] += n; b.pushed[d.Short()] == 0 {
			delete(b.pushed, d.Short())
		}
		if i != 0 {
			b.account(i, 1)
		}
	}
}

// IsPushed reports whether any repository has d as pushed content.
func (b *Index) IsPushed(d content.Digest) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.pushed[d.Short()] > 0
}

// Remove removes k from the index, unless it is pinned. Current readers can finish.
func (b *Index) Remove(k Key) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if i := b.find(k); i != 0 && !b.isPinned(k) {
		b.remove(i)
	}
}

// DisableEviction stops all evictions, because any content may be pinned. Each call needs its own AllowEviction.
func (b *Index) DisableEviction() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.evictionDisabled++
}

// AllowEviction undoes one DisableEviction.
func (b *Index) AllowEviction() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.evictionDisabled--
	b.evictOversized()
	b.shrink(b.budget)
}

// Sums are the sums of an Index.
type Sums struct {
	Used, Budget      int64 // bytes
	Pinned, HotCopies int64 // bytes, of those in use
	Configured        int64 // the budget if the file system has the space
	Pushed            int64 // bytes, of the pinned ones
	Spare             int64 // bytes of the copies that are not protected
	Entries           int
	Evicted           uint64 // number of entries
	EvictedBytes      int64  // without hot copies
	RefetchedBytes    int64  // stored again after an eviction
	BulkBytes         int64  // stored for bulk clients
}

// Sums returns the current sums.
func (b *Index) Sums() Sums {
	b.mu.Lock()
	defer b.mu.Unlock()
	return Sums{
		Used: b.used(), Budget: b.budget, Pinned: b.pinnedBytes, HotCopies: b.hotCopyBytes, Spare: b.spareBytes, Entries: b.count,
		Evicted: b.evicted, EvictedBytes: b.evictedBytes, RefetchedBytes: b.refetchedBytes, BulkBytes: b.bulkBytes,
		Configured: b.configured, Pushed: b.pushedBytes,
	}
}

// SizeOf returns the size of k in bytes, or 0 if it is not in the index.
func (b *Index) SizeOf(k Key) int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.at(b.find(k)).size // the record 0 is empty
}

// Object is what Recent tells of stored content.
type Object struct {
	Digest  content.Digest
	Size    int64
	Keeping Keeping
}

// Recent lists stored content without pins, roughly in the order of its worth: protected content comes first, then what is evicted last,
// and of equal content that which was used last. It may miss content that is used in the meantime.
func (b *Index) Recent(skip, n int) (list []Object, more bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, shield := range []Shield{Firm, Yielding, Unshielded} {
		if shield != Unshielded && len(b.protection.images) == 0 {
			continue
		}
		for i := range b.byWorth {
			r := b.at(i)
			if r.protection() != shield || r.keeping == Passing {
				continue
			}
			k := b.key(i)
			if k.Partial != 0 || b.isPinned(k) {
				continue
			}
			if skip--; skip >= 0 {
				continue
			}
			if len(list) == n {
				return list, true
			}
			list = append(list, Object{k.Digest, r.size, r.keeping})
		}
	}
	return list, false
}

// byWorth yields the records of all lists, roughly the most valuable first. b.mu must be held, and is unlocked in between.
func (b *Index) byWorth(yield func(id) bool) {
	bookmark := b.allocate() // keeps the place in a list while others change it
	defer func() { b.unlink(bookmark); b.release(bookmark) }()
	steps := 0
	for l := uncommitted; l >= firstLocalStep; l-- {
		for i := b.at(l).older; i != l; i = b.at(i).older {
			if steps++; steps%batchSize == 0 {
				b.unlink(bookmark)
				b.link(bookmark, i, b.at(i).newer)
				b.yieldLock()
				i = bookmark
			} else if b.at(i).exists() && !yield(i) {
				return
			}
		}
	}
}
