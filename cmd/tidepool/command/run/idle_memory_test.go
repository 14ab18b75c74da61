package run

import "testing"

func TestMemoryIsReleasedOnceAfterEachBurst(t *testing.T) {
	var memory idleMemory
	var allocated uint64
	for i, step := range []struct {
		allocates, live uint64 // MiB
		want            bool
	}{
		{1, 30, false}, {100, 30, false}, {100, 30, false}, {1, 30, true}, {1, 30, false}, {0, 30, false},
		{100, 1000, false}, {0, 1000, false}, {500, 1000, false}, {0, 1000, true},
		{100, 30, false}, {8, 30, true}, {8, 30, false}, {8, 30, true}, // background work continues
	} {
		allocated += step.allocates << 20
		if got := memory.isDue(allocated, step.live<<20); got != step.want {
			t.Errorf("interval %d, %+v: memory is released: %v", i, step, got)
		}
	}
}
