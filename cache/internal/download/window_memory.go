package download

import (
	"fmt"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// A window holds memory and one of its registry's download slots for as long as its client takes. When another download needs either, the
// window of a stalled client is dropped. That client notices nothing: once it reads again, a new window continues at its position.

const (
	// minWindow is what a window gets even if memory is short. It has room for a write beside the UnverifiedTail.
	minWindow      = 256 << 10
	maxWindowWrite = minWindow / 2
	// stallTime is how long a window may be idle before it has to give way. It is short, because that costs only one more request.
	stallTime = 250 * time.Millisecond
	// maxHoldUp is how long clients that are slow but keep reading may occupy a download slot that others are waiting for.
	maxHoldUp = 5 * time.Second
)

// openWindow waits for the window's memory, once the source has responded.
func (f *download) openWindow(b *response) error {
	w := f.window
	f.mu.Lock()
	isOpen := w.data != nil || w.isDropped
	start, end := w.base, w.end
	f.mu.Unlock()
	if isOpen {
		return nil
	}
	if b.Size >= 0 {
		end = min(end, b.Size)
	}
	size := min(max(1, end-start), minWindow)
	grow := w.lease.Grow
	if start > 0 { // the client has a part of the response, so it could not be told the reason for a failure
		grow = w.lease.Await
	}
	if err := grow(f.ctx, size); err != nil {
		return fmt.Errorf("%s cannot be stored on the disk: %w", f.req.Ref, err)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if !w.isDropped {
		w.data = make([]byte, size)
	}
	return nil
}

// growWindow enlarges a window that has no room for n bytes from off on, if there is memory to spare. It reports whether it has room
// then. f.mu must be held.
func (f *download) growWindow(off, n int64) bool {
	w := f.window
	size := int64(len(w.data))
	if off+n <= w.base+size {
		return true
	}
	larger := min(2*size, windowSize, f.plan.last(readRange{end: w.end})-w.base)
	if off+n > w.base+larger || !w.lease.GrowIfSpare(larger-size) {
		return false
	}
	old := w.data
	w.data = make([]byte, larger)
	for at := w.base; at < off; {
		part := old[at%size:]
		part = part[:min(int64(len(part)), off-at)]
		w.put(at, part)
		at += int64(len(part))
	}
	return true
}

// shouldYield reports whether a full window has to give its download slot to a download that waits for one. f.mu must be held.
func (f *download) shouldYield() bool {
	w := f.window
	isStalled := w.heldUp >= stallTime
	for r := range f.readers.all {
		isStalled = isStalled && time.Since(r.lastRead) >= stallTime
	}
	isFromMember := f.fetchers.origin.Via != ""
	return !isFromMember && (isStalled || w.heldUp >= maxHoldUp) && f.all.slots.Yield(f.key.registry)
}

func (f *download) reclaimWindow() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.dropWindow()
}

// dropWindow gives the window's memory back, and ends the download. f.mu must be held.
func (f *download) dropWindow() {
	f.window.data = nil
	f.window.isDropped = true
	f.window.lease.Release()
	f.fail(content.ErrNoRoom)
}
