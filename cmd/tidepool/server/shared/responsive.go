package shared

import (
	"context"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
)

// WhileResponsive returns the context for a request that may take long. It probes the other side at an interval, and ends with the cause
// context.DeadlineExceeded if a probe fails or takes longer than that. So a frozen server costs two intervals, and a busy one gets its time.
func WhileResponsive(ctx context.Context, interval time.Duration, responds func(context.Context) bool) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		defer cancel(context.DeadlineExceeded)
		for isAlive := true; isAlive && system.Sleep(ctx, interval) == nil; {
			brief, cancel := context.WithTimeout(ctx, interval)
			isAlive = responds(brief)
			cancel()
		}
	}()
	return ctx, func() { cancel(nil) }
}
