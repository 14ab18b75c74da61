package keyed

import (
	"context"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
)

// savePause is the minimum time between two writes of a list. It is shorter than the metadata database's, so that after a crash a list
// is at least as recent as the metadata.
const savePause = 100 * time.Millisecond

const (
	// firstPrune is when a list is first pruned. By then the server has loaded what decides which entries are still needed.
	firstPrune = 5 * time.Minute
	// minGrowth is how many entries a list must gain before it is pruned ahead of time.
	minGrowth = 10_000
)

// KeepSaved saves a list after each change until ctx ends. It calls prune soon after the start, then once a day, and also whenever the
// list has grown by half, so that a burst of traffic cannot fill the memory. failed is called for the first of consecutive errors.
func KeepSaved[E Entry[E]](ctx context.Context, list *List[E], prune func(), failed func(error)) {
	due := time.NewTimer(firstPrune)
	defer due.Stop()
	pruned := list.Len()
	for hasFailed := false; ; {
		changed := list.Changed()
		isLast := ctx.Err() != nil
		err := list.Save()
		if err != nil && !hasFailed {
			failed(err)
		}
		hasFailed = err != nil
		if isLast {
			return
		}
		_ = system.Sleep(ctx, savePause)
		select {
		case <-changed:
			if list.Len() >= pruned+max(minGrowth, pruned/2) {
				prune()
				pruned = list.Len()
			}
		case <-ctx.Done():
		case <-due.C:
			prune()
			pruned = list.Len()
			due.Reset(24 * time.Hour)
		}
	}
}
