package inflight

import (
	"maps"
	"slices"
	"time"
)

// sharedData is a document that several requests may be holding. It is charged once.
type sharedData struct {
	lease *Lease
	holds map[*Hold]struct{}
}

// Hold is one request's share in a document that is already in memory. A nil Hold does nothing.
type Hold struct {
	data  *sharedData
	key   *byte
	abort func()
}

// Hold charges data until every request that holds it has called Release. If none of them makes progress while others wait for memory,
// their abort functions are called; those may be nil. The result is nil if data is small enough to be free.
func (b *Budget) Hold(data []byte, abort func()) *Hold {
	if b == nil || len(data) <= Free {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	h := &Hold{data: b.shared[&data[0]], key: &data[0], abort: abort}
	if h.data == nil {
		h.data = &sharedData{holds: map[*Hold]struct{}{}}
		h.data.lease = b.newLease(nil)
		h.data.lease.isPassive = true
		b.charge(h.data.lease, int64(cap(data)))
		b.shared[h.key] = h.data
	}
	h.data.holds[h] = struct{}{}
	h.data.lease.isReclaimed = false // this request has not been aborted
	h.data.lease.progressed = time.Now()
	if abort != nil {
		h.data.lease.reclaim = h.data.abortAll
	}
	return h
}

func (d *sharedData) abortAll() {
	b := d.lease.budget
	b.mu.Lock()
	holds := slices.Collect(maps.Keys(d.holds))
	b.mu.Unlock()
	for _, h := range holds {
		if h.abort != nil {
			h.abort()
		}
	}
}

// Moved records that n bytes of the document were sent.
func (h *Hold) Moved(n int64) {
	if h != nil {
		h.data.lease.Moved(n)
	}
}

// Release ends the hold. It must be called once.
func (h *Hold) Release() {
	if h == nil {
		return
	}
	lease := h.data.lease
	b := lease.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(h.data.holds, h)
	if len(h.data.holds) == 0 {
		delete(b.shared, h.key)
		b.refund(lease, lease.held)
	}
}
