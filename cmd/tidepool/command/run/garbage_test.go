package run

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// TestCollectAt checks that much memory in use does not bring several times as much garbage.
func TestCollectAt(t *testing.T) {
	for inUse, want := range map[uint64]int{0: 300, 36 << 20: 300, 48 << 20: 200, 72 << 20: 100, 96 << 20: 100, 4 << 30: 100} {
		if got := collectAt(inUse); got != want {
			t.Errorf("GOGC is %d with %d bytes in use, want %d", got, inUse, want)
		}
	}
}

// TestAdaptGCPercent uses more memory and then less.
func TestAdaptGCPercent(t *testing.T) {
	testenv.Slow(t)
	defer debug.SetGCPercent(debug.SetGCPercent(mostPercent))
	adaptGCPercent("")
	waitFor := func(is func(percent int) bool) {
		t.Helper()
		for end := time.Now().Add(time.Minute); ; {
			runtime.GC()
			percent := []metrics.Sample{{Name: "/gc/gogc:percent"}}
			metrics.Read(percent)
			now := int(percent[0].Value.Uint64())
			if is(now) {
				return
			}
			if time.Now().After(end) {
				t.Fatalf("GOGC stays at %d", now)
			}
		}
	}
	used := make([]byte, 200<<20)
	waitFor(func(percent int) bool { return percent < 140 })
	runtime.KeepAlive(used)
	waitFor(func(percent int) bool { return percent == mostPercent })
}
