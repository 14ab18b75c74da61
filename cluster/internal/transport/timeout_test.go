package transport

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestTimeoutGrowsWithALoadThatBeginsAfterIt(t *testing.T) {
	for _, patience := range []time.Duration{0, 8 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			var least atomic.Int64
			pool := &Pool{MinTimeout: func() time.Duration { return time.Duration(least.Load()) }}
			began, expired := time.Now(), make(chan struct{})
			timer := pool.AfterFunc(time.Second, func() { close(expired) })
			least.Store(int64(patience))
			<-expired
			if got, want := time.Since(began), max(time.Second, patience); got != want || timer.Restart(time.Second) {
				t.Errorf("it expired after %v, want once after %v", got, want)
			}
		})
	}
}
