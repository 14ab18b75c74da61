package resolver

import (
	"context"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/hashicorp/golang-lru/v2/simplelru"
	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/keyed"
	"github.com/tidepool-oci/tidepool/cache/system"
)

// cooldowns has the requests that are not repeated for some time. It forgets the oldest ones when it is full.
type cooldowns struct {
	until simplelru.LRUCache[content.RequestKey, time.Time]
}

const (
	maxCooldowns = 10_000

	// revalidateTimeout is how long a client waits for a request that it can do without.
	revalidateTimeout = 2 * time.Second
)

func newCooldowns() cooldowns { return cooldowns{newLRU[content.RequestKey, time.Time](maxCooldowns)} }

func (c cooldowns) begin(req Request, d time.Duration) { c.until.Add(req.Key(), time.Now().Add(d)) }

func (c cooldowns) isActive(req Request) bool {
	end, _ := c.until.Peek(req.Key())
	return time.Until(end) > 0
}

func newLRU[K comparable, V any](size int) simplelru.LRUCache[K, V] {
	cache, _ := lru.New[K, V](size) // fails only for a size below 1
	return cache
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// savePause is the least time between two writes of a list. It is shorter than the metadata's, so that after a crash a list knows of
// all that the metadata does.
const savePause = 100 * time.Millisecond

// keepSaved saves a list after each change, and calls daily once a day, until ctx ends.
func keepSaved[E keyed.Entry[E]](ctx context.Context, list *keyed.List[E], log *zap.Logger, daily func()) {
	days := time.NewTicker(24 * time.Hour)
	defer days.Stop()
	for hasFailed := false; ; {
		changed, isLast := list.Changed(), ctx.Err() != nil
		err := list.Save()
		if err != nil && !hasFailed {
			log.Error("cannot save the state that is needed in an outage: a restart would lose the latest changes", zap.Error(err))
		}
		hasFailed = err != nil
		if isLast {
			return
		}
		_ = system.Sleep(ctx, savePause)
		select {
		case <-changed:
		case <-ctx.Done():
		case <-days.C:
			daily()
		}
	}
}
