package system

import (
	"math"
	"runtime/debug"
	"sync"
)

// Arena is memory outside of Go's heap, for large tables without pointers. In the heap such a table would take several times
// its size, because the garbage collector lets as much garbage grow as GOGC percent of all that is in use. The zero Arena is
// ready.
type Arena struct{ parts [][]byte }

// Allocate returns n zero bytes. They take memory only once they are used.
func (a *Arena) Allocate(n int) []byte {
	part := mapMemory(n)
	a.parts = append(a.parts, part)
	lowerLimit(int64(n))
	return part
}

// Free gives all memory of the arena back. It must not be used any more.
func (a *Arena) Free() {
	for _, part := range a.parts {
		unmapMemory(part)
		lowerLimit(-int64(len(part)))
	}
	a.parts = nil
}

var limiting sync.Mutex

// lowerLimit lowers the garbage collector's memory limit, if there is one. The limit is meant for the process, and the
// collector counts only its heap.
func lowerLimit(n int64) {
	limiting.Lock()
	defer limiting.Unlock()
	if limit := debug.SetMemoryLimit(-1); limit < math.MaxInt64 {
		debug.SetMemoryLimit(max(0, limit-n))
	}
}
