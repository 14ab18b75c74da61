// Package retry makes failed requests again, after pauses: those to registries until a Budget of failures is used up, others for
// as long as their callers say.
package retry

import (
	"context"
	"errors"
	"iter"
	"math"
	"math/rand/v2"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// Budget is how many tries in a row may fail without progress. Received bytes restore it.
type Budget struct {
	Tries   int // before there was progress, because somebody waits for the first byte
	Started int // after that; 0: as many

	// Final reports whether another try would have the same result. nil: content.IsFinal does.
	Final func(error) bool
}

// backoff has the pauses between the tries of a Budget.
var backoff = Backoff{First: 100 * time.Millisecond, Longest: 10 * time.Second}

// MinProgress is how many bytes a try must bring to count as progress. Otherwise a source could cause one request for each byte.
const MinProgress = 64 << 10

// Do calls try until it succeeds, or the budget is used up, or ctx ends. It returns the last error. got is how many new bytes
// a try brought.
func (b Budget) Do(ctx context.Context, try func() (got int64, err error)) error {
	if b.Final == nil {
		b.Final = content.IsFinal
	}
	pause, left, started := backoff.First, b.Tries, false
	for {
		got, err := try()
		if got >= MinProgress {
			pause, left, started = backoff.First, max(b.Tries, b.Started)+1, true
		}
		left--
		if err == nil || left <= 0 || ctx.Err() != nil {
			return err
		}
		wait := jittered(pause)
		if until, known := refusedUntil(err); known { // only what has begun waits for that
			if wait = max(wait, time.Until(until)); !started || wait >= backoff.Longest {
				return err
			}
		} else if b.Final(err) {
			return err
		}
		pause = backoff.next(pause)
		if system.Sleep(ctx, wait) != nil {
			return err
		}
	}
}

// refusedUntil returns when a registry may be asked again that is not asked now, because of a limit or an outage. Limits that
// end soon were waited for already.
func refusedUntil(err error) (until time.Time, known bool) {
	if limit, ok := errors.AsType[*content.LimitedError](err); ok {
		return limit.Until, true
	}
	if outage, ok := errors.AsType[*content.OutageError](err); ok {
		return outage.Until, true
	}
	return until, false
}

// After yields the number of each try, from 0: at once, and again after each pause. It ends early with ctx.
func After(ctx context.Context, pauses iter.Seq[time.Duration]) iter.Seq[int] {
	return func(yield func(int) bool) {
		n := 0
		if !yield(n) {
			return
		}
		for pause := range pauses {
			n++
			if system.Sleep(ctx, pause) != nil || !yield(n) {
				return
			}
		}
	}
}

// Backoff is a pause that doubles from the first length to the longest one.
type Backoff struct{ First, Longest time.Duration }

// Tries yields the number of each try, with the pauses between them, until ctx ends.
func (b Backoff) Tries(ctx context.Context) iter.Seq[int] { return b.TriesFor(ctx, math.MaxInt64) }

// TriesFor is Tries that begins no try later than patience from now. The first one is always made.
func (b Backoff) TriesFor(ctx context.Context, patience time.Duration) iter.Seq[int] {
	began := time.Now()
	return After(ctx, func(yield func(time.Duration) bool) {
		for pause := b.First; ; pause = b.next(pause) {
			if wait := jittered(pause); time.Since(began)+wait > patience || !yield(wait) {
				return
			}
		}
	})
}

func (b Backoff) next(pause time.Duration) time.Duration { return min(2*pause, b.Longest) }

// jittered returns half of a pause to one and a half, so that those who failed together do not try again together.
func jittered(pause time.Duration) time.Duration { return pause/2 + rand.N(pause) }
