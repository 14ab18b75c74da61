package feature

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
)

func TestStatisticsAreSavedLessOftenThanState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := NewHost(shared.Timing{})
		h.StartWork()
		var state, statistics atomic.Int32
		h.KeepState("state", func() []byte { state.Add(1); return nil })
		h.KeepStatistics("statistics", func() []byte { statistics.Add(1); return nil })
		time.Sleep(time.Hour - time.Second)
		h.Close()
		if state.Load() != 360 || statistics.Load() != 4 {
			t.Errorf("state was saved %d times in an hour and statistics %d times, want 360 and 4", state.Load(), statistics.Load())
		}
	})
}
