package retry

import (
	"context"
	"iter"
	"math"
	"math/rand/v2"
	"time"

	"github.com/tidepool-oci/tidepool/cache/system"
)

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
