package breaker_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/upstream/internal/breaker"
)

const probeTimeout = 30 * time.Second

var (
	errDown = errors.New("down")
	errSlow = errors.New("slow")

	client      = breaker.Request{}
	revalidator = breaker.Request{HasFallback: true}
	background  = breaker.Request{IsBackground: true}
)

// endpoint is a breaker whose probes are scripted.
type endpoint struct {
	*breaker.Breaker
	t       *testing.T
	silence atomic.Int64 // how long a probe waits in vain; 0: it is answered
	probes  atomic.Int64
}

func run(t *testing.T, test func(*testing.T, *endpoint)) {
	synctest.Test(t, func(t *testing.T) {
		e := &endpoint{t: t}
		e.Breaker = breaker.New(t.Context(), breaker.Config{Log: zap.NewNop(), Probe: e.probe, ProbeTimeout: probeTimeout})
		test(t, e)
	})
}

func (e *endpoint) probe(ctx context.Context) breaker.Result {
	e.probes.Add(1)
	if silence := time.Duration(e.silence.Load()); silence > 0 {
		_ = system.Sleep(ctx, silence)
		return breaker.Result{Outcome: breaker.Unreachable, Err: errDown}
	}
	return breaker.Result{Outcome: breaker.Success}
}

func (e *endpoint) allow(req breaker.Request) *breaker.Call {
	e.t.Helper()
	call, err := e.Allow(e.t.Context(), req)
	if err != nil {
		e.t.Fatalf("got %v, want %+v to be allowed", err, req)
	}
	return call
}

func (e *endpoint) call(req breaker.Request, r breaker.Result) {
	e.t.Helper()
	time.Sleep(time.Millisecond)
	r.Err = errDown
	e.allow(req).Done(r)
}

// overdue starts a client's call that is overdue, and returns its context.
func (e *endpoint) overdue() (*breaker.Call, context.Context) {
	ctx, cancel := context.WithCancelCause(e.t.Context())
	call := e.allow(client)
	call.Overdue(errSlow, cancel)
	return call, ctx
}

func (e *endpoint) wantRejected(req breaker.Request, after time.Duration) {
	e.t.Helper()
	began := time.Now()
	_, err := e.Allow(e.t.Context(), req)
	if outage, ok := errors.AsType[*content.OutageError](err); !ok || !outage.Until.After(time.Now()) || time.Since(began) != after {
		e.t.Errorf("%+v got %v after %v, want an outage with a retry time after %v", req, err, time.Since(began), after)
	}
}

func TestWhatOpensTheCircuit(t *testing.T) {
	failure := breaker.Result{Outcome: breaker.Failure}
	ofBlob := breaker.Result{Outcome: breaker.Failure, Object: "blob"}
	degraded := breaker.Result{Outcome: breaker.Degraded}
	for name, c := range map[string]struct {
		results   []breaker.Result
		circuit   breaker.Circuit
		isHealthy bool
	}{
		"nothing":                  {nil, breaker.Closed, true},
		"callers that left":        {[]breaker.Result{{}, {}, {}}, breaker.Closed, true},
		"two failures":             {[]breaker.Result{failure, failure}, breaker.Closed, false},
		"three failures":           {[]breaker.Result{failure, failure, failure}, breaker.Open, false},
		"a success in between":     {[]breaker.Result{failure, failure, {Outcome: breaker.Success}, failure}, breaker.Closed, false},
		"a success at the end":     {[]breaker.Result{failure, failure, {Outcome: breaker.Success}}, breaker.Closed, true},
		"progress before the last": {[]breaker.Result{failure, failure, {Outcome: breaker.Failure, HadProgress: true}}, breaker.Closed, false},
		"retries of one object":    {[]breaker.Result{ofBlob, ofBlob, ofBlob, ofBlob}, breaker.Closed, false},
		"slow objects":             {[]breaker.Result{degraded, degraded, degraded}, breaker.Closed, false},
		"one connection timeout":   {[]breaker.Result{{Outcome: breaker.Unreachable}}, breaker.Open, false},
	} {
		run(t, func(t *testing.T, e *endpoint) {
			for _, r := range c.results {
				e.call(client, r)
			}
			if s := e.State(); s.Circuit != c.circuit || s.IsHealthy != c.isHealthy {
				t.Errorf("%s: got %+v, want the circuit %s and healthy: %v", name, s, c.circuit, c.isHealthy)
			}
			if c.circuit == breaker.Open {
				e.wantRejected(client, 0)
			}
			if n := e.probes.Load(); n > 0 {
				t.Errorf("%s: %d probes, want none without an overdue call", name, n)
			}
		})
	}
}

func TestConcurrentFailuresCountOnce(t *testing.T) {
	run(t, func(t *testing.T, e *endpoint) {
		calls := []*breaker.Call{e.allow(client), e.allow(client), e.allow(client), e.allow(client)}
		time.Sleep(time.Millisecond)
		for _, call := range calls {
			call.Done(breaker.Result{Outcome: breaker.Failure, Err: errDown})
		}
		if s := e.State(); s.Failures != 1 || s.Circuit != breaker.Closed {
			t.Errorf("got %+v, want one failure and a closed circuit", s)
		}
	})
}

func TestHalfOpenCircuitAllowsOneTrial(t *testing.T) {
	run(t, func(t *testing.T, e *endpoint) {
		e.call(client, breaker.Result{Outcome: breaker.Unreachable})
		time.Sleep(time.Minute)
		e.allow(background)
		e.wantRejected(revalidator, 0)
		e.wantRejected(background, time.Second)
		e.allow(client) // It takes over the trial that nobody depends on.
		e.wantRejected(client, time.Second)
		time.AfterFunc(time.Second/2, e.Answering)
		e.allow(client)
	})
}

func TestBackgroundFailuresNeverRejectAClientUntried(t *testing.T) {
	run(t, func(t *testing.T, e *endpoint) {
		e.call(background, breaker.Result{Outcome: breaker.Unreachable})
		e.wantRejected(background, 0)
		e.call(client, breaker.Result{Outcome: breaker.Unreachable})
		e.wantRejected(client, 0)
	})
}

func TestOverdueCallContinuesWhileProbesAreAnswered(t *testing.T) {
	run(t, func(t *testing.T, e *endpoint) {
		call, ctx := e.overdue()
		time.Sleep(probeTimeout - time.Second)
		if s := e.State(); !s.IsHealthy || s.IsSlow {
			t.Errorf("got %+v, want a call that is merely overdue to be no evidence", s)
		}
		time.Sleep(time.Hour)
		if s := e.State(); ctx.Err() != nil || s.Circuit != breaker.Closed || s.Error != errSlow.Error() {
			t.Errorf("got %v and %+v, want the call to continue, a closed circuit and a report", ctx.Err(), s)
		}
		if s := e.State(); !s.IsHealthy || !s.IsSlow {
			t.Errorf("got %+v, want an endpoint that is slow rather than down", s)
		}
		if n := e.probes.Load(); n != 121 {
			t.Errorf("%d probes in just over an hour, want one every %v", n, probeTimeout)
		}
		call.Resumed()
		probes := e.probes.Load()
		time.Sleep(time.Hour)
		if more := e.probes.Load() - probes; more > 0 || !e.State().IsHealthy || e.State().IsSlow {
			t.Errorf("%d more probes and %+v, want none and a healthy endpoint", more, e.State())
		}
	})
}

func TestSilentProbesEndOverdueCallsAfterTheirTimeout(t *testing.T) {
	for _, silence := range []time.Duration{5 * time.Second, probeTimeout} { // A connection times out sooner than a response.
		run(t, func(t *testing.T, e *endpoint) {
			e.silence.Store(int64(silence))
			began := time.Now()
			call, ctx := e.overdue()
			<-ctx.Done()
			if err := context.Cause(ctx); !errors.Is(err, content.ErrUnavailable) || time.Since(began) != probeTimeout {
				t.Errorf("got %v after %v, want an outage after %v", err, time.Since(began), probeTimeout)
			}
			call.Done(breaker.Result{HadProgress: true})
			time.Sleep(time.Minute + time.Second) // A probe has just been lost.
			if _, trial := e.overdue(); trial.Err() == nil || !e.IsUnresponsive() {
				t.Errorf("the endpoint is %+v, want an overdue trial to end immediately", e.State())
			}
			e.silence.Store(0)
			time.Sleep(probeTimeout)
			if s := e.State(); s.Circuit != breaker.Closed || !s.IsHealthy || e.IsUnresponsive() {
				t.Errorf("got %+v after the recovery, want a probe to have closed the circuit", s)
			}
		})
	}
}

func TestSilentProbeProvesNothingWhileContentArrives(t *testing.T) {
	run(t, func(t *testing.T, e *endpoint) {
		e.silence.Store(int64(probeTimeout))
		_, ctx := e.overdue()
		for range 60 {
			time.Sleep(9 * time.Second)
			e.Receiving()
		}
		if s := e.State(); ctx.Err() != nil || !s.IsHealthy || !s.IsSlow {
			t.Errorf("got %v and %+v, want the call to continue at an endpoint that is slow rather than down", ctx.Err(), s)
		}
	})
}

func TestProbesStopWhenNobodyCallsAndTheVerdictLapses(t *testing.T) {
	run(t, func(t *testing.T, e *endpoint) {
		e.silence.Store(int64(probeTimeout))
		_, ctx := e.overdue()
		<-ctx.Done()
		time.Sleep(5 * time.Minute)
		e.wantRejected(revalidator, 0)
		time.Sleep(11 * time.Minute)
		probes := e.probes.Load()
		time.Sleep(time.Hour)
		if more := e.probes.Load() - probes; more > 0 || e.IsUnresponsive() {
			t.Errorf("%d more probes, unresponsive: %v; want none, and the next trial to get its full time", more, e.IsUnresponsive())
		}
	})
}
