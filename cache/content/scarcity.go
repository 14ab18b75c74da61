package content

// Scarcity says how expensive requests to a registry are. Each level includes those before it, so callers compare with >=.
type Scarcity int

const (
	// Plentiful requests may be spent only to save time.
	Plentiful Scarcity = iota
	// Metered requests have a configured rate limit, or their bytes have a price. Nothing is fetched on a guess.
	Metered
	// Scarce requests have recently been throttled. Prefetching stops, and tags are revalidated less often if their rules allow that.
	Scarce
	// Exhausted means that requests are waiting, or that more than half of the rate is used. None is sent only to make something faster.
	Exhausted
)
