package resolver

import (
	"context"
	"time"

	"github.com/tidepool-oci/tidepool/cache/internal/inuse"
	"github.com/tidepool-oci/tidepool/cache/internal/keyed"
)

// Watcher is the part of InUse that a server needs. The cache hands out only this, because every name that other programs can reach
// has to keep working.
type Watcher interface {
	Lists() (*keyed.List[*inuse.Record], *keyed.List[inuse.Failure])
	Report(ctx context.Context, maxAge time.Duration) (r Report, ok bool)
	RecheckAll()
	ReplaceList(ctx context.Context, list string, platforms []string, images [][]Ref, isComplete bool) (skipped, failed []error, left int)
	Answer(Question) Reply
	Fetch(context.Context, Order) Problem
}
