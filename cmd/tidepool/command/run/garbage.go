package run

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

// GOGC says how much garbage there may be when the next collection begins, in percent of what is in use. With little in use, Go's
// default of 100 collects every few thousand requests and takes a tenth of the CPU time. With much in use, as in an aged
// cache, 300 would take several times as much memory as its records. In between, the heap may grow to heapGoal.
const (
	mostPercent, leastPercent = 300, 100
	heapGoal                  = 144 << 20
)

// collectAt returns GOGC for the bytes that are in use.
func collectAt(inUse uint64) int {
	garbage := heapGoal - min(inUse, heapGoal)
	return int(min(max(garbage*100/max(1, inUse), leastPercent), mostPercent))
}

// adaptGCPercent sets GOGC after each collection, unless the environment sets it.
func adaptGCPercent(own string) {
	if own == "" {
		debug.SetGCPercent(mostPercent)
		afterCollection(mostPercent)
	}
}

// afterCollection sets GOGC again each time when the garbage collector has run.
func afterCollection(now int) {
	garbage := &struct{ p *int }{} // what is allocated without a pointer may share its memory
	runtime.AddCleanup(garbage, func(now int) {
		live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
		metrics.Read(live)
		if next := collectAt(live[0].Value.Uint64()); next != now {
			debug.SetGCPercent(next)
			now = next
		}
		afterCollection(now)
	}, now)
}
