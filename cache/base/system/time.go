package system

import (
	"context"
	"time"
)

// Sleep waits for d, or until ctx ends. Then it returns the error of ctx.
func Sleep(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
	return ctx.Err()
}

// Later returns the later of two times.
func Later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// Earlier returns the earlier of two times.
func Earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

// Wake signals the loop that waits for c, without blocking. If c has room for one value, signals that arrive while the loop is busy
// count as one.
func Wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Follow calls do now and after each change, until ctx ends. changed returns a channel that is closed at the next change.
func Follow(ctx context.Context, changed func() <-chan struct{}, do func()) {
	for ctx.Err() == nil {
		next := changed() // before do, so that no change is missed
		do()
		select {
		case <-next:
		case <-ctx.Done():
		}
	}
}
