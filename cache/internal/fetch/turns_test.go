package fetch

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestHangingRequestsDelayOnlyTheirRegistryAndOnlyBriefly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := newTurns()
		waitFor := func(registry string) time.Duration {
			began := time.Now()
			if _, err := all.take(t.Context(), registry); err != nil {
				t.Fatal(err)
			}
			return time.Since(began)
		}
		for range all.size {
			if waited := waitFor("slow.test"); waited != 0 {
				t.Fatalf("a request within the limit waited %v", waited)
			}
		}
		if waited := waitFor("other.test"); waited != 0 {
			t.Errorf("a request to another registry waited %v", waited)
		}
		if waited := waitFor("slow.test"); waited != longestTurn {
			t.Errorf("a request beyond the limit waited %v, want %v", waited, longestTurn)
		}
		synctest.Sleep(longestTurn)
		all.mu.Lock()
		defer all.mu.Unlock()
		if len(all.queues) != 0 {
			t.Errorf("%d queues remain without requests", len(all.queues))
		}
	})
}
