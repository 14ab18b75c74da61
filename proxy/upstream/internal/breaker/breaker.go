// Package breaker is the circuit breaker of one endpoint.
//
// While the circuit is closed, all calls are allowed. While it is open, they fail immediately. After a pause it is half-open: one call is allowed
// as a trial, and its outcome decides.
//
// A quick failure costs a client little, and is often over by the next request, so it takes several in a row to open the circuit. A connection
// that times out costs every client the whole wait, so it opens the circuit immediately. A call that is merely overdue proves nothing, because a
// slow registry looks like a dead one. It triggers an active health check instead: see probe.go.
package breaker

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
)

// Config is the configuration of a Breaker.
type Config struct {
	Registry, Endpoint string // for errors and the log
	Log                *zap.Logger

	// Probe checks the endpoint's health with a small request, and must return within about ProbeTimeout. It is called without any lock held.
	Probe        func(context.Context) Result
	ProbeTimeout time.Duration // how long probes may stay silent before the endpoint is unresponsive
}

// Breaker is safe for concurrent use.
type Breaker struct {
	config   Config
	lifetime context.Context
	received atomic.Uint64 // grows whenever content arrives

	mu           sync.Mutex
	circuit      circuit
	trial        *trial // nil: none is running
	lastResponse time.Time
	probing
}

// New returns a closed breaker. Its probes end with ctx.
func New(ctx context.Context, config Config) *Breaker {
	return &Breaker{config: config, lifetime: ctx}
}

// Inherit takes over the failures that another breaker has counted, but not its pause: the next call is a trial.
func (b *Breaker) Inherit(old *Breaker) {
	old.mu.Lock()
	defer old.mu.Unlock()
	b.circuit = old.circuit
	b.circuit.failedObjects, b.circuit.halfOpenAt, b.circuit.avoidUntil = nil, time.Time{}, time.Time{}
}

// Request says how much depends on a call.
type Request struct {
	IsBackground bool // no client is waiting for it
	HasFallback  bool // the cache has another answer
}

func (r Request) isOptional() bool { return r.IsBackground || r.HasFallback }

// Call is one attempt to get something from the endpoint, by any number of HTTP requests. It must end with Done.
type Call struct {
	breaker *Breaker
	request Request
	began   time.Time
	trial   *trial // set if the call is a trial

	isOverdue, isDone bool // guarded by the breaker's lock
}

// trial is the call that tests a half-open circuit.
type trial struct {
	done       chan struct{}
	isOptional bool
}

// trialWait is how long a call waits for the outcome of another one's trial. That is more than a healthy registry takes, and much less than any
// timeout.
const trialWait = time.Second

// Allow admits a call, or returns an error that wraps a *content.OutageError.
//
// While a trial is running, a call without a fallback waits briefly for its outcome. A client then takes over a trial that nobody depends on,
// because the endpoint may have been back for hours and merely be slow.
func (b *Breaker) Allow(ctx context.Context, req Request) (*Call, error) {
	call := b.Track(req)
	var expired <-chan time.Time
	for hasWaited := false; ; {
		running, err := b.admit(call, hasWaited)
		switch {
		case err != nil:
			return nil, err
		case running == nil:
			return call, nil
		case expired == nil:
			timer := time.NewTimer(trialWait)
			defer timer.Stop()
			expired = timer.C
		}
		select {
		case <-running.done:
		case <-expired:
			hasWaited = true
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// Track returns a call that bypasses the circuit, such as the hedge of one that was admitted.
func (b *Breaker) Track(req Request) *Call {
	return &Call{breaker: b, request: req, began: time.Now()}
}

// admit lets a call pass, rejects it, or returns the trial that it has to wait for.
func (b *Breaker) admit(call *Call, hasWaited bool) (running *trial, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	req := call.request
	now := time.Now()
	if !b.circuit.isOpen() || b.owesAttempt(req) {
		return nil, nil
	}
	isLeftToProbes := b.leaveToProbes(req, now)
	isTrialDue := b.trial == nil && !now.Before(b.circuit.halfOpenAt)
	mayTakeOver := b.trial != nil && b.trial.isOptional && !req.isOptional()
	switch {
	case isTrialDue && !isLeftToProbes, mayTakeOver && hasWaited:
		b.endTrial(b.trial)
		b.trial = &trial{done: make(chan struct{}), isOptional: req.isOptional()}
		call.trial = b.trial
		return nil, nil
	case b.trial == nil || req.HasFallback || hasWaited:
		return nil, b.outage(now)
	}
	return b.trial, nil
}

// OwesAttempt reports whether Allow would admit a request even to an open circuit. That is so if only background work has failed, which must
// not make a client's pull fail untried.
func (b *Breaker) OwesAttempt(req Request) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.owesAttempt(req)
}

func (b *Breaker) owesAttempt(req Request) bool {
	return !req.isOptional() && !b.circuit.hasFailedClient
}

// endTrial releases the calls that wait for a trial, unless another has replaced it.
func (b *Breaker) endTrial(t *trial) {
	if t != nil && t == b.trial {
		close(t.done)
		b.trial = nil
	}
}

// Answering records that a successful response has begun. It closes the circuit, because nobody should have to wait for the end of a large blob.
func (b *Breaker) Answering() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.lastResponse = time.Now()
	b.circuit.opens = 0
	b.silentSince = time.Time{}
	b.endTrial(b.trial)
}

// Receiving records that bytes of content have arrived. It is cheap enough to be called for every read.
func (b *Breaker) Receiving() { b.received.Add(1) }

// Outcome is what the end of a call says about the endpoint.
type Outcome uint8

// The outcomes.
const (
	Inconclusive Outcome = iota // nothing was sent, or the caller has left
	Success                     // any definite answer, including "not found" and "denied"
	Degraded                    // an error that operators should see, but that concerns only this call
	Failure                     // a server error, or a connection that was refused or broke
	Unreachable                 // a connection timed out, or a probe got no response
)

// Result describes the end of a call.
type Result struct {
	Outcome     Outcome
	Err         error
	HadProgress bool   // content arrived before the error, so earlier failures are not consecutive with it
	Object      string // consecutive failures of the same object count once, so that its retries cannot open the circuit; optional
}

// Done records how a call has ended.
func (c *Call) Done(r Result) {
	b := c.breaker
	b.update(r.Err, func(now time.Time) {
		defer b.endTrial(c.trial) // If this call has not decided anything, another one will.
		delete(b.overdue, c)
		c.isDone = true
		if r.HadProgress && !c.isOverdue { // What an overdue call has received is too old to speak for the endpoint.
			b.reset()
		}
		switch {
		case r.Outcome == Success && !c.isOverdue:
			b.lastResponse = now
			b.reset()
		case r.Outcome == Degraded, r.Outcome == Failure && b.circuit.hasCounted(r.Object):
			b.circuit.report(r.Err, now)
		case r.Outcome == Failure, r.Outcome == Unreachable:
			b.fail(c.began, r, now)
			b.circuit.hasFailedClient = b.circuit.hasFailedClient || !c.request.IsBackground
			b.leaveToProbes(c.request, now)
		}
	})
}

func (b *Breaker) reset() {
	b.circuit = circuit{}
	b.silentSince = time.Time{}
	b.endTrial(b.trial)
}

// fail counts a failure. A timeout is an ordinary failure if the endpoint has answered something else in the meantime.
func (b *Breaker) fail(began time.Time, r Result, now time.Time) {
	isTimeout := r.Outcome == Unreachable && !b.lastResponse.After(began)
	b.circuit.fail(began, r.Err, isTimeout, now)
}

// update makes a change with the lock held, and logs the start or the end of an outage. cause is the error that led to the change.
func (b *Breaker) update(cause error, change func(now time.Time)) {
	b.mu.Lock()
	before := b.circuit
	change(time.Now())
	after := b.circuit
	b.mu.Unlock()

	registry := zap.String("registry", b.config.Registry)
	endpoint := zap.String("endpoint", b.config.Endpoint)
	hasOpened := after.isOpen() && !before.isOpen()
	switch {
	case hasOpened || after.failures > 0 && before.failures == 0:
		b.config.Log.Warn("upstream is failing", registry, endpoint, zap.Bool("refusing", hasOpened), zap.Error(cause))
	case after.failures == 0 && before.failures > 0:
		b.config.Log.Info("upstream works again", registry, endpoint)
	}
}
