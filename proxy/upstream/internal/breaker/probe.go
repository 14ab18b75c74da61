package breaker

import (
	"context"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
)

// Probes tell a slow endpoint from a dead one. They run while a call is overdue, and for a while after an outage by timeout was last relevant
// to a caller. An answer closes the circuit. If probes stay silent for Config.ProbeTimeout and nothing else arrives, the endpoint is
// unresponsive: the circuit opens, and overdue calls are canceled.

const (
	// probeInterval is the least time between two probes, and between any successful response and a probe.
	probeInterval = 10 * time.Second

	// watchPeriod is how long an outage is probed after the last call that it has affected.
	watchPeriod = 10 * time.Minute
)

// probing is the part of a Breaker's state that concerns probes.
type probing struct {
	overdue     map[*Call]stall
	isProbing   bool
	watchUntil  time.Time
	silentSince time.Time // when the first of the consecutive unanswered probes was sent; zero: the last one was answered
}

// stall describes an overdue call.
type stall struct {
	err    error
	since  time.Time
	cancel context.CancelCauseFunc
}

// Overdue records that a call has waited for the network for too long, as err describes. Unless Resumed or Done follows first, cancel is called
// once the endpoint is found to be unresponsive. If it already is, that happens immediately, and Overdue returns false.
func (c *Call) Overdue(err error, cancel context.CancelCauseFunc) (mayContinue bool) {
	b := c.breaker
	b.update(err, func(now time.Time) {
		if c.isDone {
			return
		}
		c.isOverdue = true
		if b.isUnresponsive(now) {
			b.abort(c, cancel, now)
			return
		}
		mayContinue = true
		if b.overdue == nil {
			b.overdue = map[*Call]stall{}
		}
		b.overdue[c] = stall{err, now, cancel}
		b.endTrial(c.trial) // A slow trial must not keep everybody else out.
		b.startProbing()
	})
	return mayContinue
}

// Resumed records that an overdue call is receiving bytes again.
func (c *Call) Resumed() {
	b := c.breaker
	b.mu.Lock()
	defer b.mu.Unlock()
	c.isOverdue = false
	delete(b.overdue, c)
}

// IsUnresponsive reports whether probes have been silent for their whole timeout, and still are. A trial then only needs enough time to show
// that they are mistaken.
func (b *Breaker) IsUnresponsive() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.isUnresponsive(time.Now())
}

func (b *Breaker) isUnresponsive(now time.Time) bool {
	return !b.silentSince.IsZero() && now.Sub(b.silentSince) >= b.config.ProbeTimeout
}

// abort cancels an overdue call at an unresponsive endpoint.
func (b *Breaker) abort(c *Call, cancel context.CancelCauseFunc, now time.Time) {
	delete(b.overdue, c)
	if c.trial != nil {
		b.circuit.reopen(now)
	}
	b.circuit.hasFailedClient = b.circuit.hasFailedClient || !c.request.IsBackground
	b.watch(now)
	cancel(b.outage(now))
}

// leaveToProbes reports whether probes will find out when the endpoint is back, so that a client with a fallback need not be the trial. That
// is so after a recent timeout, when the client would probably wait in vain.
func (b *Breaker) leaveToProbes(req Request, now time.Time) bool {
	hasWaitingClient := req.HasFallback && !req.IsBackground
	isRecent := b.isProbing || now.Sub(b.circuit.lastFailure) <= trialBackoff.Max
	if !hasWaitingClient || !b.isTimingOut() || !isRecent {
		return false
	}
	b.watch(now)
	return true
}

func (b *Breaker) isTimingOut() bool { return b.circuit.isOpen() && b.circuit.hasTimedOut }

// watch keeps probing the current outage for another watchPeriod.
func (b *Breaker) watch(now time.Time) {
	b.watchUntil = now.Add(watchPeriod)
	b.startProbing()
}

func (b *Breaker) startProbing() {
	if !b.isProbing {
		b.isProbing = true
		go b.runProbes()
	}
}

// runProbes sends one probe at a time, for as long as their results matter.
func (b *Breaker) runProbes() {
	var lastProbe time.Time
	for b.lifetime.Err() == nil {
		pause, isNeeded := b.nextProbe(lastProbe)
		switch {
		case !isNeeded:
			return
		case pause > 0:
			_ = system.Sleep(b.lifetime, pause) // The loop's condition handles the error.
		default:
			lastProbe = time.Now()
			b.probe(lastProbe)
		}
	}
}

// nextProbe cancels the overdue calls if the endpoint is unresponsive, and returns how long to wait before the next step.
func (b *Breaker) nextProbe(lastProbe time.Time) (pause time.Duration, isNeeded bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	next := system.Later(lastProbe.Add(b.probeSpacing(lastProbe)), b.lastResponse.Add(probeInterval))
	if b.isUnresponsive(now) {
		for call, s := range b.overdue {
			b.abort(call, s.cancel, now)
		}
	} else if !b.silentSince.IsZero() { // A connection times out sooner than a probe, so the verdict can fall between two of them.
		next = system.Earlier(next, b.silentSince.Add(b.config.ProbeTimeout))
	}
	isWatched := b.isTimingOut() && now.Before(b.watchUntil)
	if len(b.overdue) == 0 && !isWatched {
		b.isProbing = false
		b.silentSince = time.Time{} // Without probes, the verdict would outlive the outage.
		return 0, false
	}
	return min(next.Sub(now), probeInterval), true // Another call may become overdue in the meantime.
}

// probeSpacing slows probes down once they have shown that the calls which are overdue are only slow.
func (b *Breaker) probeSpacing(lastProbe time.Time) time.Duration {
	if b.circuit.isOpen() {
		return probeInterval
	}
	for _, s := range b.overdue {
		if s.since.After(lastProbe) {
			return probeInterval
		}
	}
	return b.config.ProbeTimeout
}

func (b *Breaker) probe(began time.Time) {
	received := b.received.Load()
	r := b.config.Probe(b.lifetime)
	b.update(r.Err, func(now time.Time) {
		hasHeardOtherwise := b.lastResponse.After(began) || b.received.Load() != received
		switch {
		case r.Outcome == Unreachable && !hasHeardOtherwise:
			b.recordSilence(began, r.Err, now)
		case r.Outcome == Success && (b.circuit.failures > 0 || b.circuit.isOpen()):
			b.reset()
		default: // The endpoint is not silent, so ordinary calls can judge it without a long wait.
			b.silentSince = time.Time{}
			b.circuit.hasTimedOut = false
		}
	})
}

// recordSilence opens the circuit. It does not postpone the next trial of one that is already open, because trials are what corrects a probe
// that is mistaken.
func (b *Breaker) recordSilence(began time.Time, err error, now time.Time) {
	if b.silentSince.IsZero() {
		b.silentSince = began
	}
	if b.circuit.isOpen() {
		b.circuit.report(err, now)
		b.circuit.hasTimedOut = true
		return
	}
	b.circuit.fail(began, err, true, now)
	b.watch(now)
}
