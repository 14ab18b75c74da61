package upstream

import (
	"context"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// hop is one HTTP request to one server: an endpoint, its token server, or where either has redirected to.
type hop struct {
	client  *registryClient
	e       *endpoint
	q       query
	url     *url.URL
	pass    Secret   // the Authorization header
	secrets []Secret // are masked in errors
}

func (h *hop) isOwn() bool { return originOf(h.url) == h.e.origin }

func (h *hop) isForeign() bool { return !h.isOwn() && !h.q.login }

func (h *hop) host() string { return clean(originOf(h.url).String(), h.secrets...) }

// roundTrip makes one request to one server. secrets are masked in errors.
func (c *registryClient) roundTrip(ctx context.Context, e *endpoint, q query, u *url.URL, pass Secret, secrets []Secret) (*response, error) {
	if err := c.offlineError(); err != nil {
		return nil, err
	}
	h := &hop{client: c, e: e, q: q, url: u, pass: pass, secrets: secrets}
	send := func() (*response, error) { return h.await(ctx) }
	isMarked := e.gate.knows().tidepool || c.shared.NoProxy || h.isForeign() || isProbe(ctx)
	r, err := h.withinRate(ctx, send)
	lacksMark := !isMarked && content.AskingOf(ctx) && e.gate.knows().tidepool
	if err == nil && lacksMark && q.isForManifest() { // only this response has shown that the endpoint is a cache
		r.drop()
		return h.withinRate(ctx, send)
	}
	return r, err
}

// withinRate calls send when the endpoint's rate limit allows it.
func (h *hop) withinRate(ctx context.Context, send func() (*response, error)) (*response, error) {
	switch {
	case h.isForeign():
		return send()
	case isProbe(ctx):
		return h.e.gate.probe(ctx, send)
	}
	return h.e.gate.exchange(ctx, send)
}

// await sends the request and waits for its response. Without one, a read is repeated on a new connection, because a NAT gateway may have
// forgotten the old one, or the server the request. The first request stays open meanwhile: a slow server may start over if its client leaves.
func (h *hop) await(ctx context.Context) (*response, error) {
	first := h.start(ctx, false)
	if h.q.write != nil && !h.q.login {
		return first.result()
	}
	repeat := new(flight) // none yet: its channels block
	defer func() {
		first.abandon()
		repeat.abandon()
	}()
	var overdue <-chan time.Time
	for pause := overdueAfter; ; {
		select {
		case <-first.connected:
			if h.client.deadlines.isPatient {
				overdue = time.After(pause)
			}
		case <-overdue:
			h.suspectConnections(first)
			noteOverdue(ctx, tooSlow(h.host(), stepResponse, "nothing arrived within %v", overdueAfter))
			repeat.abandon()
			if ctx.Err() == nil {
				repeat = h.start(ctx, true)
			}
			pause *= 2
			overdue = time.After(pause)
		case <-first.done:
			if first.err == nil || ctx.Err() != nil || faultOf(first.err).slow {
				return first.result()
			}
			h.suspectConnections(first)
			if repeat.done == nil && !first.isReused.Load() {
				return first.result()
			}
			if repeat.done == nil {
				repeat = h.start(ctx, true)
			}
			return repeat.result()
		case <-repeat.done:
			if repeat.settles(first) {
				first.abandon()
				h.suspectConnections(first) // an HTTP/2 connection is idle only now
				return repeat.result()
			}
			repeat.abandon()
			repeat = new(flight)
		}
	}
}

// suspectConnections closes the idle connections if f got no response on a reused one, since they have probably met the same fate.
func (h *hop) suspectConnections(f *flight) {
	if f.isReused.Load() {
		h.client.transports.closeIdle()
	}
}

// flight is a request that has been started.
type flight struct {
	isOnNewConnection bool
	connected         chan struct{} // receives a value when the request has a connection
	isReused          atomic.Bool   // that connection has carried an earlier request
	step              atomic.Value  // the requestStep that the request has reached
	cancel            context.CancelCauseFunc

	done    chan struct{} // closed when r or err is set
	r       *response
	err     error
	isTaken bool // r has an owner, or is closed
}

// start sends the request in the background. On a new connection it is an additional request, which must wait for the rate limit.
func (h *hop) start(ctx context.Context, isOnNewConnection bool) *flight {
	f := &flight{isOnNewConnection: isOnNewConnection, connected: make(chan struct{}, 1), done: make(chan struct{})}
	ctx, f.cancel = context.WithCancelCause(httptrace.WithClientTrace(ctx, f.trace()))
	send := func() (*response, error) { return h.transmit(ctx, f) }
	go func() {
		defer close(f.done)
		if isOnNewConnection {
			f.r, f.err = h.withinRate(ctx, send)
		} else {
			f.r, f.err = send()
		}
	}()
	return f
}

func (f *flight) trace() *httptrace.ClientTrace {
	f.step.Store(stepConnection)
	return &httptrace.ClientTrace{
		TLSHandshakeStart: func() { f.step.CompareAndSwap(stepConnection, stepTLS) },
		GotConn: func(info httptrace.GotConnInfo) {
			f.step.Store(stepResponse)
			f.isReused.Store(info.Reused)
			select {
			case f.connected <- struct{}{}:
			default:
			}
		},
		GetConn: func(string) { // net/http starts over if a reused connection turns out to be closed
			f.step.Store(stepConnection)
			f.isReused.Store(false)
		},
	}
}

// settles reports whether the result of a repeated request makes it pointless to wait for the first one. An error status does not, because
// the server may be busy with just that request.
func (f *flight) settles(first *flight) bool {
	if f.err == nil {
		return f.r.StatusCode < http.StatusInternalServerError && f.r.StatusCode != http.StatusTooManyRequests
	}
	return first.isReused.Load() && faultOf(f.err).blame && f.step.Load() != stepResponse
}

// result waits for the response, and hands it to the caller.
func (f *flight) result() (*response, error) {
	<-f.done
	f.isTaken = true
	if f.err != nil {
		f.cancel(context.Canceled)
		return nil, f.err
	}
	f.r.cancel = f.cancel // the parent of its own context, which would otherwise live as long as the caller's
	return f.r, nil
}

// abandon cancels the request, unless its result was taken.
func (f *flight) abandon() {
	if f.done == nil || f.isTaken {
		return
	}
	f.cancel(context.Canceled)
	if r, err := f.result(); err == nil {
		_ = r.Body.Close()
	}
}

// transmit makes one request without regard to limits.
func (h *hop) transmit(ctx context.Context, f *flight) (*response, error) {
	c, e, q := h.client, h.e, h.q
	own := h.isOwn()
	elsewhere := !own && strings.HasPrefix(q.tail, "blobs/")
	if isAnonymousToken := q.login && h.pass == "" && q.write == nil; elsewhere || isAnonymousToken {
		ctx = context.WithValue(ctx, byDigestKey{}, true)
	}
	r := &response{
		host: h.host(), foreign: h.isForeign(), secrets: h.secrets, lines: c.lines, at: e, asked: h.q,
		hasCredentials: h.pass != "" || q.write != nil, question: c.questionOf(q, h.isForeign()),
	}
	r.ctx, r.cancel = context.WithCancelCause(ctx)
	c.count.requests.Add(1)
	q.write = q.write.timed(r, c.deadlines.stall)
	defer q.write.stop()
	send := func(isHTTP1 bool) error {
		req := c.request(r.ctx, q, h.url, h.pass)
		if own && !q.login && !c.shared.NoProxy {
			e.markForCentralCache(ctx, req.Header)
		}
		return c.sendHTTP(r, c.transports[transportKind{own: own, blob: isHTTP1, once: f.isOnNewConnection}], req)
	}
	err := send(elsewhere || q.blob && !(own && e.gate.knows().http2))
	if q.blob && wantsHTTP2(err) {
		if own {
			e.gate.learn(func(l *learned) { l.http2 = true })
		}
		err = send(false)
	}
	if err != nil {
		return nil, h.failure(r, f.step.Load().(requestStep), err)
	}
	if !r.foreign {
		e.gate.responses.Add(1)
	}
	if _, isTidepool := tidepoolStatus(r); isTidepool && own {
		e.gate.learn(func(l *learned) { l.tidepool = true })
	}
	return r, nil
}

// sendHTTP sends a request, and sets the response of r.
func (c *registryClient) sendHTTP(r *response, transport *http.Transport, req *http.Request) (err error) {
	if c.shared.Trace != nil {
		r.Response, err = c.shared.Trace(req, "upstream", transport.RoundTrip)
	} else {
		r.Response, err = transport.RoundTrip(req)
	}
	if err != nil {
		return err
	}
	return CheckProxyLogin(transport, r.Response)
}

// wantsHTTP2 reports whether err is a server's refusal of HTTP/1.1. crypto/tls has no exported type for that alert.
func wantsHTTP2(err error) bool {
	return isTLSAlert(err) && strings.Contains(err.Error(), "no application protocol")
}
