package run

import (
	"context"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
)

// Go keeps as much memory as the heap may grow to before the next collection, even if it no longer grows. That is several times what an
// idle server needs, so the rest is returned to the system once a burst of work is over. At the highest rate that counts as idle, that
// means one collection per idleInterval.
const (
	idleInterval    = 5 * time.Second
	idleAllocations = 16 << 20 // bytes per idleInterval: background work, or about 2,000 cached requests per second
	worthReleasing  = 16 << 20 // bytes
)

// idleMemory decides when to release memory. Its fields are readings of the total of allocated bytes.
type idleMemory struct{ atLastCheck, atLastRelease uint64 }

// isDue is called once per idleInterval. A collection costs in proportion to the live heap, so a large heap is released less often.
func (m *idleMemory) isDue(allocated, live uint64) bool {
	isIdle := allocated-m.atLastCheck < idleAllocations
	m.atLastCheck = allocated
	if !isIdle || allocated-m.atLastRelease < max(worthReleasing, live/2) {
		return false
	}
	m.atLastRelease = allocated
	return true
}

// releaseIdleMemory runs until ctx ends.
func releaseIdleMemory(ctx context.Context) {
	var memory idleMemory
	heap := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"}}
	for system.Sleep(ctx, idleInterval) == nil {
		metrics.Read(heap)
		if memory.isDue(heap[0].Value.Uint64(), heap[1].Value.Uint64()) {
			debug.FreeOSMemory()
		}
	}
}
