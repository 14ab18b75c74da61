package resolver

import (
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// cooldowns has the requests that are not repeated for some time. It forgets the oldest ones when it is full.
type cooldowns struct {
	until *lru.Cache[content.RequestKey, time.Time]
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

func newLRU[K comparable, V any](size int) *lru.Cache[K, V] {
	cache, _ := lru.New[K, V](size) // fails only for a size below 1
	return cache
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
