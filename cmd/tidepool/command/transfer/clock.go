package transfer

import (
	"context"
	"time"
)

// ClockKey holds a func() time.Time that replaces the wall clock, so that a test can run years of exports and imports.
type ClockKey struct{}

// currentTime returns the time by which bundles and receipts are dated.
func currentTime(ctx context.Context) time.Time {
	if now, ok := ctx.Value(ClockKey{}).(func() time.Time); ok {
		return now()
	}
	return time.Now()
}
