package disk

import (
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// TestEvictionFreesMoreThanNeeded checks that an eviction frees a little more than necessary. A reservation that can never succeed
// evicts nothing. Reserved bytes count.
func TestEvictionFreesMoreThanNeeded(t *testing.T) {
	const budget = 64 << 10
	b := newDiskIndex(budget, func() {})
	add := func(i byte) {
		e := b.add(Key{Digest: content.Sum([]byte{i})}, 1<<10, 1<<10, "somewhere", 0, Kept)
		b.committed(e)
	}
	for i := range byte(64) {
		if !b.Reserve(1 << 10) {
			t.Fatalf("#%d: no room", i)
		}
		add(i)
	}
	if b.evicted != 0 || b.used() != budget {
		t.Fatalf("%d evicted, %d used", b.evicted, b.used())
	}
	if !b.Reserve(1<<10) || b.evicted != 2 {
		t.Errorf("%d evicted", b.evicted)
	}
	if !b.Reserve(1<<10) || b.evicted != 2 {
		t.Errorf("then %d evicted", b.evicted)
	}
	if b.Reserve(63<<10) || b.Reserve(budget+1) || b.evicted != 2 {
		t.Errorf("%d evicted for what cannot be", b.evicted)
	}
	b.Release(2 << 10)
	if !b.Reserve(budget) || b.used() != budget || b.count != 0 {
		t.Errorf("%d used, %d entries", b.used(), b.count)
	}
	b.Release(budget)
	if b.used() != 0 {
		t.Errorf("%d used", b.used())
	}
}

// TestBytesReceivedTwice checks that a source without range support does not need space twice.
func TestBytesReceivedTwice(t *testing.T) {
	b := newDiskIndex(1<<20, func() {})
	p := &Partial{disk: &Store{Index: b}, limit: NoEnd, size: 1 << 20}
	for range 3 {
		if !p.EnsureReserved(1 << 20) {
			t.Fatal("no room")
		}
	}
	if b.reservedBytes != 1<<20 || p.reserved != 1<<20 {
		t.Errorf("%d promised", b.reservedBytes)
	}
	p.size = -1
	if p.EnsureReserved(1) {
		t.Error("room beyond the budget")
	}
}

// TestPinnedCopies checks that pinned content is not counted as a hot copy.
func TestPinnedCopies(t *testing.T) {
	const size = 1 << 20
	b := newDiskIndex(100*size, func() {})
	digest := func(i byte) content.Digest { return content.Sum([]byte{i}) }
	add := func(i byte) {
		b.committed(b.add(Key{Digest: digest(i)}, size, 0, "somewhere", 0, HotCopy))
	}
	pinned := []content.Digest{digest(0), digest(1), digest(2)}
	b.Pin(pinned[:1]) // before it is stored
	for i := range byte(8) {
		add(i)
	}
	b.Pin(pinned[1:])
	if b.SetRetention(pinned[0], HotCopy) || b.SetRetention(pinned[1], Passing) {
		t.Error("what is pinned is to go")
	}
	if n := b.Sums().HotCopies; n != 5*size {
		t.Errorf("%d bytes are hot copies, want %d", n, 5*size)
	}
	for i := range byte(5) {
		add(8 + i)
	}
	if n, fixed := b.Sums().HotCopies, b.Sums().Pinned; n != 10*size || fixed != 3*size {
		t.Errorf("%d bytes are hot copies and %d pinned, want %d and %d", n, fixed, 10*size, 3*size)
	}
	b.Unpin(pinned)
	add(20)
	for _, d := range pinned {
		if !b.Has(Key{Digest: d}) {
			t.Errorf("%s went before the hot copies", d)
		}
	}
}

// TestStoredAgain checks that content that arrives again from another registry keeps its longer retention.
func TestStoredAgain(t *testing.T) {
	b := newDiskIndex(1<<20, func() {})
	s := Key{Digest: content.Sum(nil)}
	for _, x := range []struct {
		comes, is Keeping
		copies    int64
	}{{HotCopy, HotCopy, 10}, {Passing, HotCopy, 10}, {Kept, Kept, 0}, {HotCopy, Kept, 0}, {Passing, Kept, 0}} {
		e := b.add(s, 10, 0, "somewhere", 0, x.comes)
		b.committed(e)
		if k := b.at(b.find(s)).keeping; k != x.is || !b.Has(s) || b.Sums().HotCopies != x.copies || b.inUse() != 10 {
			t.Errorf("%+v: it is %d, %d bytes are hot copies, of %d", x, k, b.Sums().HotCopies, b.inUse())
		}
	}
}

// TestReadCopies checks that hot copies with readers are not evicted, and that other content is evicted instead.
func TestReadCopies(t *testing.T) {
	const size = 1 << 20
	b := newDiskIndex(100*size, func() {})
	digest := func(i byte) content.Digest { return content.Sum([]byte{i}) }
	add := func(i byte, k Keeping, readers int) {
		if b.Reserve(size) {
			b.committed(b.add(Key{Digest: digest(i)}, size, size, "somewhere", readers, k))
		}
	}
	for i := range byte(97) {
		add(i, Kept, 0)
	}
	for i := byte(97); i < 100; i++ {
		add(i, HotCopy, int(i)-97) // the last two have readers
		b.RankCopy(digest(i), true)
	}
	add(100, Kept, 0)
	add(101, Kept, 0)
	for i, held := range map[byte]bool{0: false, 96: true, 97: false, 98: true, 99: true, 100: true, 101: true} {
		if b.Has(Key{Digest: digest(i)}) != held {
			t.Errorf("%d is held: %t", i, !held)
		}
	}
}

// fullIndex returns an index that is full of content of some kinds, in turn.
func fullIndex(kinds ...Keeping) (b *Index, add func(n int, k Keeping) Key) {
	const size = 16 << 20
	b = newDiskIndex(10*size, func() {})
	add = func(n int, k Keeping) Key {
		key := Key{Digest: content.Sum([]byte{byte(n)})}
		if b.Reserve(size) {
			b.committed(b.add(key, size, size, "somewhere", 0, k))
		}
		return key
	}
	for n := range 10 {
		add(n, kinds[n%len(kinds)])
	}
	return b, add
}

func TestCopiesCompeteAtALowerWeight(t *testing.T) {
	if b, _ := fullIndex(HotCopy); b.hotCopyBytes != b.budget {
		t.Errorf("copies take %d bytes of an otherwise empty disk, want all %d", b.hotCopyBytes, b.budget)
	}
	b, add := fullIndex(Kept)
	for range maxUses {
		b.Request(content.Sum([]byte{10}), false)
	}
	popular := add(10, HotCopy)
	own := add(11, Kept)
	once := add(12, HotCopy)
	for n := 13; b.Has(once); n++ {
		add(n, Kept)
	}
	if !b.Has(own) {
		t.Error("want a copy to go before older content that this member owns")
	}
	if !b.Has(popular) {
		t.Error("want a popular copy to outlast a newer copy that was requested once")
	}
}

func TestHandoversDisplaceOnlyCopies(t *testing.T) {
	b, _ := fullIndex(Kept, HotCopy)
	b.Protect([]Image{{Parts: []content.Digest{content.Sum([]byte{1})}, Shield: Yielding}})
	granted := 0
	for range 10 {
		if _, ok := b.EvictCopiesFor(b.budget / 10); ok {
			granted++
		}
	}
	if granted != 4 || b.count != 6 {
		t.Errorf("%d transfers got room and %d files are left, want the room of the four unprotected copies", granted, b.count)
	}
}

func TestLocalCopiesDoNotDisplaceOwnContent(t *testing.T) {
	const size, files = 1 << 20, 128
	b := newDiskIndex(files*size, func() {})
	add := func(n int, k Keeping) {
		if !b.Reserve(size) {
			t.Fatalf("there is no room for file %d", n)
		}
		b.committed(b.add(numbered(n), size, size, "somewhere", 0, k))
		b.RankCopy(numbered(n).Digest, true)
	}
	const own, hot = files - 8, 1000
	for n := range own {
		add(n, Kept)
	}
	for range maxUses {
		b.Request(numbered(hot).Digest, false)
	}
	add(hot, HotCopy)
	for n := 2000; n < 2200; n++ {
		for range 4 {
			b.Request(numbered(n).Digest, false)
		}
		add(n, HotCopy)
		b.Touch(numbered(hot))
	}
	if got := (b.storedBytes - b.hotCopyBytes) / size; got != own {
		t.Errorf("%d of this member's own files are left, want all %d", got, own)
	}
	if !b.Has(numbered(hot)) {
		t.Error("want the copy that everybody pulls to stay")
	}
}

func TestLowerBudgetWaitsForTheScan(t *testing.T) {
	b := newDiskIndex(1000, func() {})
	listed := numbered(0)
	b.Protect([]Image{{Parts: []content.Digest{listed.Digest}, Shield: Firm}})
	b.beginScan()
	for n := range 20 {
		b.addFound(numbered(n), 100, true, false, time.Unix(int64(n), 0))
	}
	b.Touch(listed) // now it is the only file with a place in the eviction order
	b.setBudget(1000, 1<<30)
	b.Reserve(100)
	b.merge(true)
	if !b.Has(listed) || b.used() > 1000 {
		t.Errorf("the listed image is stored: %t, with %d bytes in use; want it to outlast all others", b.Has(listed), b.used())
	}
}

func TestRequestsThatShareADownloadAreOneUse(t *testing.T) {
	b := newDiskIndex(1<<30, func() {})
	d := &Store{Index: b}
	k := numbered(1)
	b.Request(k.Digest, false)
	p, _, _, err := d.StartPartial(Key{Digest: k.Digest, Partial: 1})
	if err != nil {
		t.Fatal(err)
	}
	for range 100 {
		b.Request(k.Digest, false)
	}
	if uses := b.at(p.Commit(10, 0, Kept).record).uses; uses != 1 {
		t.Errorf("%d uses, want 1", uses)
	}
}
