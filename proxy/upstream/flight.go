package upstream

import (
	"context"
	"net/http/httptrace"
	"sync/atomic"
	"time"
)

// flight follows one HTTP request until its response's header has arrived.
type flight struct {
	isOnNewConnection bool
	isForEndpoint     bool // and not for its token server or CDN

	response  *response
	watchdog  *watchdog
	step      atomic.Value // the requestStep that the request has reached
	conn      atomic.Pointer[conn]
	connected atomic.Pointer[time.Time] // when it got conn
	isReused  atomic.Bool               // its connection has carried an earlier request
}

type flightKey struct{}

// flightOf returns nil for a request of another package, which only borrows the transport.
func flightOf(ctx context.Context) *flight {
	f, _ := ctx.Value(flightKey{}).(*flight)
	return f
}

// begin gives r its context, and starts the watchdog.
func (f *flight) begin(ctx context.Context, r *response) {
	f.response = r
	f.step.Store(stepConnection)
	f.watchdog = startWatchdog(ctx, r.host, stepResponse)
	r.ctx, r.cancel = context.WithCancelCause(httptrace.WithClientTrace(context.WithValue(ctx, flightKey{}, f), f.trace()))
}

func (f *flight) trace() *httptrace.ClientTrace {
	return &httptrace.ClientTrace{
		GetConn: func(string) { // net/http starts over if a reused connection turns out to be closed.
			f.step.Store(stepConnection)
			f.isReused.Store(false)
		},
		TLSHandshakeStart: func() {
			if f.step.CompareAndSwap(stepConnection, stepTLS) || f.step.CompareAndSwap(stepProxy, stepTLS) {
				f.watchdog.noteProgress()
			}
		},
		GotConn: func(info httptrace.GotConnInfo) {
			f.step.Store(stepResponse)
			f.conn.Store(connOf(info.Conn))
			f.connected.Store(new(time.Now()))
			f.isReused.Store(info.Reused)
			if !info.Reused {
				f.watchdog.noteProgress()
			}
		},
	}
}

// reachProxy limits the time that a proxy has to open its tunnel, which is a part of connecting. net/http would wait for a minute, or with SOCKS
// forever. f may be nil.
func (f *flight) reachProxy(proxy string, timeout time.Duration) {
	if f == nil || !f.step.CompareAndSwap(stepConnection, stepProxy) {
		return
	}
	r := f.response
	f.watchdog.noteProgress()
	time.AfterFunc(timeout, func() {
		if f.step.Load() == stepProxy {
			err := brokenAt(r.host, stepProxy, "the proxy %s has not opened a tunnel within %v", proxy, timeout)
			err.silent = f.isForEndpoint
			err.blame = !r.isRedirectedLookup()
			r.cancel(err)
		}
	})
}
