package keyed

import (
	"context"
	"time"

	"github.com/tidepool-oci/tidepool/cache/system"
)

// savePause is the minimum time between two writes of a list. It is shorter than the metadata database's, so that after a crash a list
// is at least as recent as the metadata.
const savePause = 100 * time.Millisecond

// KeepSaved saves a list after each change until ctx ends, and calls prune once a day. failed is called for the first of consecutive
// errors.
func KeepSaved[E Entry[E]](ctx context.Context, list *List[E], prune func(), failed func(error)) {
	days := time.NewTicker(24 * time.Hour)
	defer days.Stop()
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
		case <-ctx.Done():
		case <-days.C:
			prune()
		}
	}
}
