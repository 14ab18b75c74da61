package upstream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/internal/chain"
)

// health is a circuit breaker. Closed, all fetches pass. Open, all are refused at once until the time of the next trial.
// Then it is half-open: one passes, and its result decides.
//
// A quick failure costs a client little and is often over with the next request, so only several in a row open the
// circuit. A connection that times out costs every client the whole wait, so it opens the circuit at once, unless other requests were
// answered meanwhile. gate_slow.go deals with slow responses. An endpoint that has failed is asked after the others.
type health struct {
	fails     int              // in a row
	since     time.Time        // the first of them
	failed    time.Time        // the last of them
	retry     time.Time        // until then other endpoints are asked first
	why       string           // the last failure; empty: a request was answered since
	told      time.Time        // when that was
	opened    int              // how often in a row the circuit was opened; 0: it is closed
	trialFrom time.Time        // of an open one: when there may be a trial
	heard     time.Time        // when content last began to come
	trial     chan struct{}    // closed when the trial under way is over; nil: there is none
	canYield  bool             // no client depends on that trial: it is background work, or the cache has an answer
	hitClient bool             // a client was waiting for one of the failed fetches
	isSilent  bool             // the last failure was a timeout
	hanging   []content.Ref    // the first few objects that have been overdue since content last came
	broken    []content.Digest // the last few blobs among the failures in a row
}

const (
	longTrial = 15 * time.Second // between trials, where no other endpoint is there: a dead registry gets four requests a minute
	patience  = 3                // failures in a row, however quick, after which an endpoint is not asked by everybody
	recently  = 5 * time.Minute  // a failure is reported for so long if no request is made after it

	// brief is how long a fetch waits for the result of another one's trial: longer than the answer of a healthy
	// registry, much shorter than any timeout.
	brief = time.Second
)

// awaitHealth waits for an open circuit as long as is sensible: not at all if it is not time for a trial or if stored
// content can be used, else briefly for the result of another trial. A client with nothing else to go on then takes over a trial that
// nobody depends on, because the endpoint may have been back for hours and merely be slow. It returns the trial that the caller's fetch is.
func (g *gate) awaitHealth(ctx context.Context) (mine chan struct{}, err error) {
	if g.owesAttempt(ctx) {
		return nil, nil
	}
	isOptional := isBackground(ctx) || content.SpareOf(ctx)
	var late <-chan time.Time
	for {
		g.mu.Lock()
		h := &g.health
		other, closed := h.trial, h.opened == 0
		isWatched := content.SpareOf(ctx) && !isBackground(ctx) && g.isWatched(time.Now())
		isTrialDue := !closed && other == nil && !time.Now().Before(h.trialFrom)
		if isTrialDue && !isWatched {
			mine = h.beginTrial(isOptional)
		}
		g.mu.Unlock()
		switch {
		case closed || mine != nil:
			return mine, nil
		case other == nil || content.SpareOf(ctx):
			return nil, g.outage()
		case late == nil:
			t := time.NewTimer(brief)
			defer t.Stop()
			late = t.C
		}
		select {
		case <-other:
		case <-late:
			if isOptional {
				return nil, g.outage()
			}
			return g.takeOverTrial()
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// takeOverTrial makes a client's fetch the trial, unless another client depends on the one under way.
func (g *gate) takeOverTrial() (mine chan struct{}, err error) {
	g.mu.Lock()
	if h := &g.health; h.trial != nil && h.canYield {
		mine = h.beginTrial(false)
	}
	g.mu.Unlock()
	if mine == nil {
		return nil, g.outage()
	}
	return mine, nil
}

func isBackground(ctx context.Context) bool { return content.UrgencyOf(ctx) != content.Interactive }

// owesAttempt reports whether a fetch passes even an open circuit: only background work has failed, and that must not fail a client's pull.
func (g *gate) owesAttempt(ctx context.Context) bool {
	if isBackground(ctx) || content.SpareOf(ctx) {
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return !g.health.hitClient
}

// outage returns the error for a fetch that is refused because the endpoint does not answer.
func (g *gate) outage() error {
	now := time.Now()
	s := g.state(now)
	if s.Until.IsZero() { // its trial is under way
		s.Until = now.Add(brief)
	}
	return &upstreamError{
		kind: content.ErrUnavailable, cause: &content.OutageError{Registry: g.client.name, Until: s.Until, Why: s.Error},
		text: fmt.Sprintf("%s is down, and will be retried at %s: %s", g.at.origin, s.Until.UTC().Format(time.RFC3339), s.Error),
	}
}

// markAnswering records that the content of a fetch has begun to arrive, so that no other needs to be refused any more.
func (g *gate) markAnswering() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.health.heard, g.health.opened, g.learned.content = time.Now(), 0, true
	g.health.hanging = nil
	g.health.end(g.health.trial)
}

// noteHealth records the result of a fetch. A refusal is an answer.
func (g *gate) noteHealth(p *visit, err error) {
	fault := faultOf(err)
	if fault.blame && !p.isProbe {
		g.client.count.failures.Add(1)
	}
	g.changeHealth(err, func(h *health) {
		defer h.end(p.trial) // if this fetch has not found out, another will
		if p.isProbe {
			return
		}
		if p.brought { // failures are in a row only if nothing arrives between them
			h.succeed()
		}
		if p.brought || err == nil || errors.Is(err, content.ErrUnchanged) {
			g.endRefusing()
		}
		switch {
		case fault.unasked:
		case fault.slow:
			h.hang(p, time.Now(), err.Error())
			h.report(time.Now(), err.Error())
		case fault.blame && !fault.silent && g.client.shared.NoProxy: // a command continues: a tidepool's 502 is about one image
		case fault.blame && fault.status != 0 && h.isRepeatedBlob(p.object):
			h.report(time.Now(), err.Error())
		case fault.blame:
			h.fail(p.since, time.Now(), err.Error(), fault.silent)
			h.hitClient = h.hitClient || !p.isBackground
			if p.isSpare && !p.isBackground {
				g.isWatched(time.Now())
			}
		case err == nil, errors.Is(err, content.ErrNotFound), errors.Is(err, content.ErrDenied), errors.Is(err, content.ErrLimited),
			errors.Is(err, content.ErrUnchanged), fault.marked && fault.scope == chain.Object:
			h.succeed()
		case errors.Is(err, content.ErrBarred): // the endpoint is not to blame, as for a token server that may not be asked
			h.report(time.Now(), err.Error())
		}
	})
}

// changeHealth calls change with the gate's mutex held, and logs the start and the end of an outage. cause is what led to the change.
func (g *gate) changeHealth(cause error, change func(*health)) {
	g.mu.Lock()
	before := g.health
	change(&g.health)
	after := g.health
	g.mu.Unlock()
	log, registry, endpoint := g.client.shared.Log, zap.String("registry", g.client.name), zap.Stringer("endpoint", g.at.origin)
	opens := before.opened == 0 && after.opened > 0
	switch {
	case after.fails > 0 && before.fails == 0 || opens:
		log.Warn("upstream is failing", registry, endpoint, zap.Bool("refusing", opens), zap.Error(cause))
	case after.fails == 0 && before.fails > 0:
		log.Info("upstream works again", registry, endpoint)
	}
}

func (g *gate) failsInARow() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.health.fails
}

// blobHealth notices a dead CDN. The circuit breaker does not, because the manifests in between succeed.
type blobHealth struct {
	first       content.Digest // of the failures in a row
	since, last time.Time
	why         string // empty until another blob has failed too
}

// noteBlob records the result of a request for a blob.
func (g *gate) noteBlob(d content.Digest, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch b, fault := &g.blobs, faultOf(err); {
	case err == nil:
		*b = blobHealth{}
	case !fault.blame && (fault.status == 0 || !errors.Is(err, content.ErrUnavailable)):
	case time.Since(b.last) >= recently:
		*b = blobHealth{first: d, since: time.Now(), last: time.Now()}
	case d != b.first || b.why != "":
		b.last, b.why = time.Now(), "it supplies no blobs: "+err.Error()
	}
}

// The methods of health need the gate's mutex.

// succeed records an answer.
func (h *health) succeed() {
	h.end(h.trial)
	*h = health{heard: h.heard}
}

// fail records a failure. silent: it was a timeout.
func (h *health) fail(began, now time.Time, why string, silent bool) {
	silent = silent && !h.heard.After(began)
	h.report(now, why)
	if began.Before(h.failed) && (h.opened > 0 || !silent) {
		h.isSilent = h.isSilent || silent
		return // one trouble, however many it has struck
	}
	h.isSilent = silent
	h.count(now, why)
	if silent || h.fails >= patience || h.opened > 0 {
		h.open(now)
	}
}

// isRepeatedBlob notes a blob that was answered with a server error, and reports whether it has been counted already. The retries of one
// download must not open the circuit for everybody.
func (h *health) isRepeatedBlob(object content.Ref) bool {
	if object.Kind != content.KindBlob || h.opened > 0 {
		return false
	}
	if slices.Contains(h.broken, object.Digest) {
		return true
	}
	h.broken = append(h.broken[max(0, len(h.broken)-patience):], object.Digest)
	return false
}

// report makes an error show in the endpoint's state.
func (h *health) report(now time.Time, why string) {
	h.why = why
	h.told = now
}

// count adds one to the failures in a row.
func (h *health) count(now time.Time, why string) {
	h.report(now, why)
	if h.fails++; h.fails == 1 {
		h.since = now
	}
	h.failed = now
	h.retry = now.Add(jittered(doubled(firstPause, longPause, h.fails)))
}

// open opens the circuit, for longer each time in a row.
func (h *health) open(now time.Time) {
	h.opened++
	h.trialFrom = now.Add(jittered(doubled(firstPause, longTrial, h.opened)))
}

// beginTrial replaces any trial under way.
func (h *health) beginTrial(canYield bool) chan struct{} {
	h.end(h.trial)
	h.trial = make(chan struct{})
	h.canYield = canYield
	return h.trial
}

// end ends a trial.
func (h *health) end(trial chan struct{}) {
	if trial != nil && trial == h.trial {
		close(trial)
		h.trial = nil
	}
}

// jittered returns half of a pause to all of it.
func jittered(p time.Duration) time.Duration { return p/2 + rand.N(p/2+1) }

// state is a snapshot of a gate's health.
type state struct {
	EndpointStats      // without the limits
	first         bool // it is asked before those that are not
	failed        time.Time
}

func (g *gate) state(now time.Time) state {
	g.mu.Lock()
	defer g.mu.Unlock()
	h := &g.health
	works := h.opened == 0 && (h.why == "" || now.Sub(h.told) >= recently)
	s := state{EndpointStats{Up: works, Circuit: "closed", Error: h.why, Since: h.since}, !now.Before(h.retry) && !g.isSuspect, h.failed}
	if g.refusing.why != "" && works {
		s.Up, s.Error, s.Since = false, g.refusing.why, g.refusing.since
	} else if b := &g.blobs; b.why != "" && works && now.Sub(b.last) < recently {
		s.Up, s.Error, s.Since = false, b.why, b.since
	}
	switch {
	case h.opened > 0 && now.Before(h.trialFrom):
		s.Circuit, s.first, s.Until = "open", false, h.trialFrom
	case h.opened > 0:
		s.Circuit = "half-open"
	}
	return s
}

// order returns the endpoints to ask: healthy ones in their order, then the one whose failure is the oldest, so that
// something is always tried unless every circuit is open. skipped are the others, sorted by the time of their next
// trial.
func order(all []*endpoint, now time.Time) (ask, skipped []*endpoint) {
	states := map[*endpoint]state{}
	for _, e := range all {
		if states[e] = e.gate.state(now); states[e].first {
			ask = append(ask, e)
		} else {
			skipped = append(skipped, e)
		}
	}
	slices.SortStableFunc(skipped, func(a, b *endpoint) int {
		return cmp.Or(states[a].Until.Compare(states[b].Until), states[a].failed.Compare(states[b].failed))
	})
	if len(skipped) > 0 && states[skipped[0]].Circuit != "open" {
		return append(ask, skipped[0]), skipped[1:]
	}
	return ask, skipped
}
