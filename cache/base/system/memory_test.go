package system

import (
	"math"
	"runtime/debug"
	"testing"
)

// TestArena checks that memory of an arena is empty and can be written, and that it counts against the collector's limit.
func TestArena(t *testing.T) {
	const n = 1 << 20
	const limit int64 = 1 << 40
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(limit))
	var a Arena
	for i := range 3 {
		part := a.Allocate(n)
		for j := range part {
			if part[j] != 0 {
				t.Fatalf("part %d is not empty at %d", i, j)
			}
			part[j] = 1
		}
	}
	if got := debug.SetMemoryLimit(-1); got != limit-3*n {
		t.Errorf("the limit is %d less, want %d", limit-got, 3*n)
	}
	a.Free()
	if got := debug.SetMemoryLimit(math.MaxInt64); got != limit {
		t.Errorf("the limit is %d, was %d", got, limit)
	}
	a.Allocate(n)
	if got := debug.SetMemoryLimit(-1); got != math.MaxInt64 {
		t.Errorf("there is a limit of %d", got)
	}
	a.Free()
}
