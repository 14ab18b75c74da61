package inflight

import (
	"cmp"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
)

// compareWaiters puts transfers that are under way first, because they free their memory only by finishing. New ones follow, the smallest
// first, so that a crowd of large requests does not delay an ordinary pull.
func compareWaiters(a, b *Lease) int {
	size := func(l *Lease) int64 {
		if l.held > 0 {
			return 0
		}
		return l.wanted
	}
	return cmp.Or(cmp.Compare(size(a), size(b)), cmp.Compare(a.serial, b.serial))
}

func (b *Budget) enqueue(l *Lease, n int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	l.wanted = max(n, 1)
	l.wake = make(chan struct{}, 1)
	i, _ := slices.BinarySearchFunc(b.queue, l, compareWaiters)
	b.queue = slices.Insert(b.queue, i, l)
}

func (b *Budget) dequeue(l *Lease) {
	b.mu.Lock()
	defer b.mu.Unlock()
	l.wanted = 0
	b.queue = slices.DeleteFunc(b.queue, func(other *Lease) bool { return other == l })
	b.grant()
}

// poll returns the state of a waiting lease. If it is the next one, it also returns the functions that reclaim enough memory for it.
func (b *Budget) poll(l *Lease) (stalled []func(), isGranted, isNext bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if l.wanted > 0 && b.queue[0] == l && b.allHoldersWait() { // none of them could ever finish otherwise
		b.grantNext()
		b.grant()
	}
	if l.wanted > 0 && b.used <= b.limit {
		b.grant()
	}
	if l.wanted == 0 || b.queue[0] != l {
		return nil, l.wanted == 0, false
	}
	return b.takeStalled(), false, true
}

// grant serves the queue as far as the budget allows, and wakes the waiter that is next then. b.mu must be held.
func (b *Budget) grant() {
	for len(b.queue) > 0 && b.used <= b.limit {
		b.grantNext()
	}
	if len(b.queue) > 0 {
		system.Wake(b.queue[0].wake)
	}
}

func (b *Budget) grantNext() {
	l := b.queue[0]
	b.queue = slices.Delete(b.queue, 0, 1)
	b.charge(l, l.wanted)
	l.wanted = 0
	l.progressed = time.Now() // the wait was not its own fault
	system.Wake(l.wake)
}

// allHoldersWait reports whether no lease is going to give memory back, neither by finishing nor by being reclaimed.
func (b *Budget) allHoldersWait() bool {
	for l := range b.holders {
		isReclaimable := l.reclaim != nil && !l.isReclaimed
		isBlocked := l.isPassive && l.reclaim == nil || time.Since(l.progressed) > blockedAfter
		if l.wanted == 0 && (isReclaimable || !isBlocked) {
			return false
		}
	}
	return true
}

// blockedAfter is when a lease that cannot be reclaimed is assumed to wait for another lease of the same request.
const blockedAfter = 5 * time.Second

// takeStalled marks stalled leases as reclaimed, the longest stalled first, until the budget will no longer be exceeded. b.mu must be held.
func (b *Budget) takeStalled() (reclaim []func()) {
	excess := b.used - b.limit
	var stalled []*Lease
	for l := range b.holders {
		switch {
		case l.isReclaimed:
			excess -= l.held
		case l.reclaim != nil && l.wanted == 0 && time.Since(l.progressed) >= b.stallTime:
			stalled = append(stalled, l)
		}
	}
	slices.SortFunc(stalled, func(x, y *Lease) int {
		return cmp.Or(x.progressed.Compare(y.progressed), cmp.Compare(x.serial, y.serial))
	})
	for _, l := range stalled {
		if excess <= 0 {
			break
		}
		l.isReclaimed = true
		l.progressed = time.Now() // it is about to be released
		excess -= l.held
		reclaim = append(reclaim, l.reclaim)
	}
	return reclaim
}
