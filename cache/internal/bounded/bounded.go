// Package bounded has in-memory maps that traffic cannot grow beyond a fixed size. They forget the least recently used entry, so they
// are only for facts whose loss costs no more than a repeated request.
package bounded

import (
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/hashicorp/golang-lru/v2/simplelru"
)

// NewLRU returns a map of at most size entries that is safe for concurrent use.
func NewLRU[K comparable, V any](size int) simplelru.LRUCache[K, V] {
	entries, _ := lru.New[K, V](size) // fails only for a size below 1
	return entries
}

// DefaultSize is for maps whose keys are chosen by clients, such as the names of missing images.
const DefaultSize = 10_000

// Cooldowns remembers keys for a limited time, so that something is not repeated too soon. It uses the monotonic clock.
type Cooldowns[K comparable] struct {
	until simplelru.LRUCache[K, time.Time]
}

// NewCooldowns returns an empty set of at most size keys.
func NewCooldowns[K comparable](size int) Cooldowns[K] {
	return Cooldowns[K]{NewLRU[K, time.Time](size)}
}

// Begin starts the cooldown of a key, or replaces the one that is running.
func (c Cooldowns[K]) Begin(key K, d time.Duration) { c.until.Add(key, time.Now().Add(d)) }

// IsActive reports whether the cooldown of a key is still running.
func (c Cooldowns[K]) IsActive(key K) bool {
	until, ok := c.until.Peek(key)
	return ok && time.Now().Before(until)
}

// End ends the cooldown of a key.
func (c Cooldowns[K]) End(key K) { c.until.Remove(key) }
