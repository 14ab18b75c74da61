package content

import (
	"context"
	"math"
	"strconv"
	"time"
)

// TTLHeader has the number of seconds for which a central cache serves a tag, or its absence, without revalidation. Sites and their members
// follow it, so that a push is visible behind a central cache as soon as it is at that cache.
const TTLHeader = "Tidepool-Ttl"

// NoTTL is reported for a response without a valid TTLHeader.
const NoTTL = time.Duration(math.MaxInt64)

// FormatTTL returns the value of TTLHeader.
func FormatTTL(ttl time.Duration) string { return strconv.FormatInt(int64(ttl/time.Second), 10) }

type ttlObserver struct{}

// WithTTLObserver returns ctx for a request for a tag. A TTL is reported this way, rather than in an Answer, because errors have one too.
func WithTTLObserver(ctx context.Context, observe func(time.Duration)) context.Context {
	return context.WithValue(ctx, ttlObserver{}, observe)
}

// ReportTTL passes the TTLHeader of a response, which may be empty, to the observer of ctx.
func ReportTTL(ctx context.Context, header string) {
	observe, ok := ctx.Value(ttlObserver{}).(func(time.Duration))
	if !ok {
		return
	}
	if seconds, err := strconv.ParseUint(header, 10, 31); err == nil {
		observe(time.Duration(seconds) * time.Second)
	} else {
		observe(NoTTL)
	}
}
