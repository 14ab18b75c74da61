package waiting

import (
	"context"
	"time"
)

// SilenceLimit makes work overdue before Limit if it depends on a source that normally responds at once, such as a bucket.
const SilenceLimit = time.Second

type silenceKey struct{}

// WithSilence returns a context whose first pass also gives up once such a source has been silent for SilenceLimit. silence returns for how
// long it has left all requests unanswered.
func WithSilence(ctx context.Context, silence func() time.Duration) context.Context {
	return context.WithValue(ctx, silenceKey{}, silence)
}

// silenceOf returns the function that WithSilence got, if the request is in its first pass.
func (s *Scope) silenceOf(ctx context.Context) func() time.Duration {
	if s.isSecondPass.Load() {
		return nil
	}
	silence, _ := ctx.Value(silenceKey{}).(func() time.Duration)
	return silence
}

// afterSilence calls giveUp when the source has been silent for SilenceLimit from now on, or else at the latest time.
func afterSilence(silence func() time.Duration, latest time.Time, giveUp func()) {
	var check func()
	check = func() {
		if left := min(SilenceLimit-silence(), time.Until(latest)); left > 0 {
			time.AfterFunc(left, check)
			return
		}
		giveUp()
	}
	time.AfterFunc(min(SilenceLimit, time.Until(latest)), check)
}
