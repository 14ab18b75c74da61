package upstream

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/tidepool-oci/tidepool/cache/backpressure"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// slot is one download's place among those that Config.Fetches allows. A download gives it up while its response is overdue.
type slot struct {
	client *registryClient
	isHeld atomic.Bool
}

type slotKey struct{}

// withSlot returns ctx for a download that does not hold its slot yet.
func (c *registryClient) withSlot(ctx context.Context) (context.Context, *slot) {
	s := &slot{client: c}
	return context.WithValue(ctx, slotKey{}, s), s
}

// slotOf returns nil outside a download.
func slotOf(ctx context.Context) *slot {
	s, _ := ctx.Value(slotKey{}).(*slot)
	return s
}

// acquire waits for the slot, unless it is held. Requests that continue a download wait without a limit.
func (s *slot) acquire(ctx context.Context, begins bool) error {
	if s.isHeld.Load() {
		return nil
	}
	c := s.client
	defer c.waited(ctx, forLimit, time.Now())
	defer backpressure.AwaitSlot(ctx)()
	var late <-chan time.Time
	if begins && content.UrgencyOf(ctx) == content.Interactive {
		t := time.NewTimer(longestTurn)
		defer t.Stop()
		late = t.C
	}
	select {
	case c.slots <- struct{}{}:
		s.isHeld.Store(true)
		return nil
	case <-late:
		return fmt.Errorf("%d downloads from %s are running, as many as fetches allows: %w", cap(c.slots), c.name, content.ErrLimited)
	case <-ctx.Done():
		return fmt.Errorf("waiting for one of %d downloads from %s: %w", cap(c.slots), c.name, context.Cause(ctx))
	}
}

func (s *slot) tryAcquire() bool {
	select {
	case s.client.slots <- struct{}{}:
		s.isHeld.Store(true)
		return true
	default:
		return false
	}
}

// release frees the slot if it is held. s may be nil.
func (s *slot) release() {
	if s != nil && s.isHeld.Swap(false) {
		<-s.client.slots
	}
}
