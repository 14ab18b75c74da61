package disk

import (
	"testing"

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
	}
	add(100, Kept, 0)
	add(101, Kept, 0)
	for i, held := range map[byte]bool{0: false, 96: true, 97: false, 98: true, 99: true, 100: true, 101: true} {
		if b.Has(Key{Digest: digest(i)}) != held {
			t.Errorf("%d is held: %t", i, !held)
		}
	}
	for i := byte(102); i < 120; i++ {
		add(i, HotCopy, 1)
	}
	if n := b.Sums().HotCopies; n != 20*size {
		t.Errorf("%d bytes are hot copies, and all are being read", n)
	}
	for i := byte(102); i < 120; i++ {
		b.ReleaseReader(b.entries[b.find(Key{Digest: digest(i)})])
	}
	b.SetRetention(digest(101), HotCopy)
	if n := b.Sums().HotCopies; n != 10*size || !b.Has(Key{Digest: digest(98)}) || !b.Has(Key{Digest: digest(101)}) {
		t.Errorf("%d bytes are hot copies, and most are read by nobody any more", n)
	}
}

// TestShareOfCopies checks that hot copies never keep more than their share. This is so if the share has become
// smaller, if a single copy is too large, and if they had readers when new ones arrived. It does not need another new
// copy.
func TestShareOfCopies(t *testing.T) {
	const size = 1 << 20
	for _, x := range []struct {
		name       string
		n          byte
		size       int64
		readers    int
		budget     int64
		left, then int64
	}{
		{"a smaller disk", 10, size, 0, 50 * size, 5 * size, 0},
		{"a large one", 1, 60 * size, 0, 100 * size, 0, 0},
		{"read", 20, size, 1, 100 * size, 20 * size, 10 * size},
	} {
		b := newDiskIndex(100*size, func() {})
		var all []*Entry
		for i := range x.n {
			e := b.add(Key{Digest: content.Sum([]byte{i})}, x.size, 0, "somewhere", x.readers, HotCopy)
			b.committed(e)
			all = append(all, e)
		}
		if b.setBudget(x.budget, x.budget) {
			t.Errorf("%s: the disk is said to be short of room", x.name)
		}
		if n := b.Sums().HotCopies; n != x.left {
			t.Errorf("%s: %d bytes are hot copies, want %d", x.name, n, x.left)
		}
		if x.readers == 0 {
			continue
		}
		for _, e := range all {
			b.ReleaseReader(e)
		}
		b.setBudget(x.budget, x.budget)
		if n := b.Sums().HotCopies; n != x.then {
			t.Errorf("%s by nobody any more: %d bytes are hot copies, want %d", x.name, n, x.then)
		}
	}
}
