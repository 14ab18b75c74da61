package warm

import (
	"context"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// router is a Store that remembers which of several places has an image.
type router interface {
	Route(ctx context.Context, places []content.Ref) content.Route
}

// A Store may lack these methods, but a cache must not.
var (
	_ router   = (*cache.Cache)(nil)
	_ pinIndex = (*cache.Cache)(nil)

	// The compiler cannot see through Wiring, so a mismatch here panics when the program starts.
	_ = wiringOf((*cache.Cache)(nil)).(protector)
)
