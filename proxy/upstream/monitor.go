package upstream

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// monitor tracks whether a fetch is overdue. It travels in the context of the fetch's requests, whose watchdogs report to it.
type monitor struct {
	limit    time.Duration // of silence, after which the fetch is overdue
	isExtra  bool          // it is a hedge or a probe, so it uses new connections and takes no slot
	cancel   context.CancelCauseFunc
	onChange func(stall *upstreamError) // must not block

	stall atomic.Pointer[upstreamError] // what the fetch is waiting for; nil unless it is overdue
}

type monitorKey struct{}

func withMonitor(ctx context.Context, m *monitor) context.Context {
	return context.WithValue(ctx, monitorKey{}, m)
}

// monitorOf returns nil for a request that is not raced.
func monitorOf(ctx context.Context) *monitor {
	m, _ := ctx.Value(monitorKey{}).(*monitor)
	return m
}

func isExtra(ctx context.Context) bool {
	m := monitorOf(ctx)
	return m != nil && m.isExtra
}

// extraMonitor returns the monitor of a hedge or a probe. Unlike the request that it supports, it fails when it is overdue.
func (c *registryClient) extraMonitor(cancel context.CancelCauseFunc) *monitor {
	return &monitor{limit: c.deadlines.probe, isExtra: true, cancel: cancel, onChange: func(stall *upstreamError) {
		if stall != nil {
			cancel(explain(stall, "that was a second request, on a new connection"))
		}
	}}
}

// setStall marks the fetch as overdue, or with nil as moving again.
func (m *monitor) setStall(stall *upstreamError) {
	if wasOverdue := m.stall.Swap(stall) != nil; wasOverdue != (stall != nil) {
		m.onChange(stall)
	}
}

func (m *monitor) isOverdue() bool { return m.stall.Load() != nil }

// watchdog measures the silence during one step of a request. It runs only between start and stop, so the time that a caller spends elsewhere,
// such as waiting for a rate limit or for a slow client, does not count.
type watchdog struct {
	host    string
	step    requestStep
	monitor *monitor // optional

	timeout   time.Duration // optional hard limit
	onTimeout func()

	// conn is set if the request has a connection to itself. On a narrow link, bytes can keep arriving for a long time before they complete a
	// TLS record and a read returns.
	conn *conn

	mu        sync.Mutex
	timer     *time.Timer
	isRunning bool
	started   time.Time
}

// startWatchdog watches a step on behalf of the monitor of ctx, if there is one.
func startWatchdog(ctx context.Context, host string, step requestStep) *watchdog {
	w := &watchdog{host: host, step: step, monitor: monitorOf(ctx)}
	w.start()
	return w
}

func (w *watchdog) start() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.isRunning = true
	w.started = time.Now()
	w.schedule(0)
}

// stop ends the wait. Once it returns, the monitor hears nothing more from this watchdog.
func (w *watchdog) stop(hasProgressed bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.isRunning = false
	if w.timer != nil {
		w.timer.Stop()
	}
	if hasProgressed && w.monitor != nil {
		w.monitor.setStall(nil)
	}
}

// noteProgress restarts the measurement of a step that has several parts.
func (w *watchdog) noteProgress() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.isRunning && w.monitor != nil {
		w.monitor.setStall(nil)
		w.started = time.Now()
		w.schedule(0)
	}
}

// schedule sets the timer for the next limit that the silence has not reached yet.
func (w *watchdog) schedule(silence time.Duration) {
	next := w.timeout
	if m := w.monitor; m != nil && silence < m.limit && (next == 0 || m.limit < next) {
		next = m.limit
	}
	switch {
	case next == 0:
	case w.timer == nil:
		w.timer = time.AfterFunc(next-silence, w.check)
	default:
		w.timer.Reset(next - silence)
	}
}

func (w *watchdog) check() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.isRunning {
		return
	}
	silence := time.Since(w.started)
	if w.conn != nil {
		silence = min(silence, w.conn.silence())
	}
	if w.timeout > 0 && silence >= w.timeout {
		w.onTimeout()
		return
	}
	if m := w.monitor; m != nil && silence >= m.limit {
		m.setStall(tooSlow(w.host, w.step, "nothing arrived within %v", m.limit))
	}
	w.schedule(silence)
}
