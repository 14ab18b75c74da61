package bucket

import (
	"context"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/waiting"
)

// A pull makes several requests in a row. Once one of them is overdue, the registry gets only briefWait for the others, until silentFor
// has passed.
const (
	briefWait = 2 * time.Second
	silentFor = 30 * time.Second
)

// hedge calls ask, which makes a request to a registry, and falls back to what the bucket knows if the registry is down or overdue.
func (c *Cached) hedge(ctx context.Context, registry string, ask, fallback func(context.Context) (content.Answer, error)) (content.Answer, error) {
	key := content.Ref{Registry: registry}
	delay := waiting.Limit
	if r, ok := c.silent.Peek(key); ok && time.Since(r.at) < silentFor {
		delay = briefWait
	}
	began := time.Now()
	return waiting.Hedge(ctx, delay, ask, func(ctx context.Context) (content.Answer, error) {
		if time.Since(began) >= waiting.Limit {
			c.silent.Add(key, &record{at: time.Now()})
		}
		return fallback(context.WithValue(ctx, lastResortKey{}, true))
	})
}

// lastResortKey marks a request that the registry has failed, so that even a slow bucket is worth waiting for.
type lastResortKey struct{}

func isLastResort(ctx context.Context) bool { return ctx.Value(lastResortKey{}) != nil }
