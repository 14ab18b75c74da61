package main

import (
	"context"
	"time"
)

// clockKey holds a func() time.Time that replaces the wall clock, so that a test can run years of exports and imports.
type clockKey struct{}

// currentTime returns the time by which bundles and receipts are dated.
func currentTime(ctx context.Context) time.Time {
	if now, ok := ctx.Value(clockKey{}).(func() time.Time); ok {
		return now()
	}
	return time.Now()
}
