package upstream

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// A registry may hang for anonymous requests alone. Then the account must get its turn, because users would otherwise wait for the whole
// timeout. But a registry that is merely slow must still answer them, so an overdue anonymous request is abandoned only if the account is
// served much faster.

const (
	// minHeadStart is how long an anonymous request, or its hedge, may still take after the account has been served.
	minHeadStart = 2 * time.Second
	// hangPause is how long users' requests skip the anonymous one after that has been abandoned.
	hangPause = time.Minute
)

// accountRequest is a request with the credentials that may run beside the anonymous one.
type accountRequest struct {
	start   func() // may be called several times
	done    chan struct{}
	discard func() // ends the request, unless its result was taken

	answer  content.Answer
	err     error
	took    time.Duration
	isTaken bool
}

func (i *inquiry) withAccount(parent context.Context, ask askFunc) *accountRequest {
	ctx, cancel := context.WithCancel(parent)
	r := &accountRequest{done: make(chan struct{})}
	var once sync.Once
	run := func() {
		defer close(r.done)
		began := time.Now()
		r.answer, r.err = ask(ctx, i.e)
		r.took = time.Since(began)
	}
	r.start = func() { once.Do(func() { go run() }) }
	r.discard = func() {
		if r.isTaken {
			return // A body still needs the context, which ends with the attempt.
		}
		cancel()
		once.Do(func() { close(r.done) })
		<-r.done
		closeBody(r.answer)
	}
	return r
}

func (r *accountRequest) result() (content.Answer, error) {
	r.start()
	<-r.done
	r.isTaken = true
	return r.answer, r.err
}

// askAnonymously calls ask, and starts the account's request if that is overdue.
func (i *inquiry) askAnonymously(ctx context.Context, ask askFunc, account *accountRequest) (content.Answer, error) {
	outer := monitorOf(ctx)
	if outer.isExtra {
		return i.askPastPullLimit(ctx, ask)
	}
	if !i.PublicOnly && time.Now().Before(i.e.knows().anonymousHangsUntil) {
		return content.Answer{}, i.hangError()
	}
	ctx, abandon := context.WithCancelCause(ctx)
	var isSettled atomic.Bool
	returned := make(chan struct{})
	watch := sync.OnceFunc(func() {
		go func() {
			if account.outruns(returned) && isSettled.CompareAndSwap(false, true) {
				abandon(i.hangError())
			}
		}()
	})
	m := &monitor{limit: outer.limit, cancel: outer.cancel, onChange: func(stall *upstreamError) {
		outer.setStall(stall)
		if stall != nil {
			watch()
		}
	}}
	a, err := i.askPastPullLimit(withMonitor(ctx, m), ask)
	close(returned)
	if !isSettled.CompareAndSwap(false, true) {
		closeBody(a)
		i.e.learn(func(q *quirks) { q.anonymousHangsUntil = time.Now().Add(hangPause) })
		return content.Answer{}, i.hangError()
	}
	if a.Body == nil {
		abandon(nil)
	}
	return a, err
}

// outruns starts the request, and reports whether the registry has answered it well before the anonymous one has returned.
func (r *accountRequest) outruns(anonymousReturned <-chan struct{}) bool {
	select {
	case <-anonymousReturned: // only a blob's body has stalled
		return false
	default:
		r.start()
	}
	select {
	case <-anonymousReturned:
		return false
	case <-r.done:
	}
	if !isServed(r.err) && !content.IsAbsent(r.err) {
		return false
	}
	select {
	case <-anonymousReturned:
		return false
	case <-time.After(max(minHeadStart, 2*r.took)):
		return true
	}
}

func (i *inquiry) hangError() error {
	return tooSlow(i.e.origin.String(), stepResponse, "it does not respond to requests without credentials")
}
