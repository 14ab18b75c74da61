package waiting

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// Hedge is for a fallback inside shared work, which never sees ErrOverdue. It calls primary, and also calls fallback if primary is
// unreachable or has not responded after the delay. The first response wins, and the other call is canceled. Errors of the fallback are
// ignored.
func Hedge(ctx context.Context, delay time.Duration, primary, fallback func(context.Context) (content.Answer, error)) (content.Answer, error) {
	first := newAttempt(ctx)
	second := newAttempt(ctx)
	var isDecided atomic.Bool
	secondEnded := make(chan struct{})
	timer := time.AfterFunc(delay, func() {
		defer close(secondEnded)
		second.answer, second.err = fallback(second.ctx)
		if second.err == nil && isDecided.CompareAndSwap(false, true) {
			first.cancel()
		}
	})
	first.answer, first.err = primary(first.ctx)
	hasFirstWon := !content.IsUnreachable(first.err) && isDecided.CompareAndSwap(false, true)
	if hasFirstWon {
		second.cancel()
	}
	wasHedged := !timer.Stop()
	if wasHedged {
		<-secondEnded
	}
	if content.IsUnreachable(first.err) && (!wasHedged || second.err != nil) { // the fallback may have gained the content meanwhile
		second.answer, second.err = fallback(second.ctx)
	}
	if hasFirstWon || second.err != nil || content.IsAbsent(first.err) { // a 404 or a denial counts even if it came a moment too late
		second.discard()
		return first.result()
	}
	first.discard()
	return second.result()
}

// attempt is one of the two calls of Hedge.
type attempt struct {
	ctx    context.Context
	cancel context.CancelFunc
	answer content.Answer
	err    error
}

func newAttempt(ctx context.Context) *attempt {
	a := new(attempt)
	a.ctx, a.cancel = context.WithCancel(ctx)
	return a
}

// result releases the attempt's context, unless a body still needs it. It then ends with its parent.
func (a *attempt) result() (content.Answer, error) {
	if a.answer.Body == nil || a.err != nil {
		a.cancel()
	}
	return a.answer, a.err
}

func (a *attempt) discard() {
	if a.answer.Body != nil && a.err == nil {
		_ = a.answer.Body.Close() // nothing was read from it
	}
	a.cancel()
}
