package shared

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
)

func TestLongRequestIsAwaitedOnlyFromAServerThatResponds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		request := func(probeTakes, takes time.Duration) error {
			ctx, stop := WhileResponsive(t.Context(), time.Second, func(ctx context.Context) bool { return system.Sleep(ctx, probeTakes) == nil })
			defer stop()
			return system.Sleep(ctx, takes)
		}
		if err := request(time.Millisecond, 20*time.Second); err != nil {
			t.Errorf("a busy server: got %v, want its response", err)
		}
		began := time.Now()
		err := request(time.Hour, time.Hour)
		if took := time.Since(began); err == nil || took != 2*time.Second {
			t.Errorf("a frozen server: got %v after %v, want an error after one probe", err, took)
		}
	})
}
