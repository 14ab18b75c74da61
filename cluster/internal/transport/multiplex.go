package transport

import (
	"context"
	"net"
	"net/http"
	"sync/atomic"
	"time"
)

// multiplexer sends all of a member's questions and probes over one HTTP/2 connection, where a timeout costs only the request's stream. With
// HTTP/1.1 it would close the connection, so an overloaded member would pay for each late response with another TLS handshake.
//
// But after lost packets, TCP may wait for many seconds before it tries again. So a connection that should have received something is
// replaced. The old one stays open for the requests that are still using it.
type multiplexer struct {
	client     *Client
	current    atomic.Pointer[sharedConn]
	dialFailed atomic.Pointer[error] // the error of the last dial that has failed
}

// sharedConn is a transport with at most one connection.
type sharedConn struct {
	*http.Transport
	lastRead atomic.Pointer[time.Time] // nil: it is not connected
}

// silence returns how long the connection has received nothing.
func (c *sharedConn) silence() time.Duration {
	if last := c.lastRead.Load(); last != nil {
		return time.Since(*last)
	}
	return 0
}

// watchedConn keeps sharedConn.lastRead up to date.
type watchedConn struct {
	net.Conn
	lastRead *atomic.Pointer[time.Time]
}

func (c watchedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if err == nil {
		c.lastRead.Store(new(time.Now()))
	} else {
		c.lastRead.Store(nil)
	}
	return n, err
}

const (
	// pingAfter is how long the connection may be silent before it is tested. Nothing else would close one whose packets get lost.
	pingAfter = 5 * time.Second
	// MaxStreams is how many questions a member answers concurrently on one connection. Further ones would wait, and so would probes.
	MaxStreams = 10_000
)

// dialFailedKey is the context key of what multiplexer.dialFailed was when a request began.
type dialFailedKey struct{}

func newMultiplexer(x *Client) *multiplexer {
	m := &multiplexer{client: x}
	m.current.Store(m.newConn())
	return m
}

func (m *multiplexer) newConn() *sharedConn {
	shared := new(sharedConn)
	shared.Transport = &http.Transport{
		DialTLSContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
			if err := m.dialFailed.Load(); err != ctx.Value(dialFailedKey{}) {
				return nil, *err // Requests dial one after the other, so each would otherwise add its own timeout for a dead host.
			}
			c, err := m.dial(ctx, network, addr, shared)
			if err != nil && ctx.Err() == nil {
				m.dialFailed.Store(&err)
			}
			return c, err
		},
		Protocols: new(http.Protocols), HTTP2: &http.HTTP2Config{SendPingTimeout: pingAfter, PingTimeout: HeaderTimeout},
		MaxConnsPerHost: 1, IdleConnTimeout: IdleTimeout / 2, DisableCompression: true, MaxResponseHeaderBytes: MaxHeaderSize,
	}
	shared.Protocols.SetHTTP2(true)
	return shared
}

func (m *multiplexer) dial(ctx context.Context, network, addr string, shared *sharedConn) (net.Conn, error) {
	plain, err := m.client.connect(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	c, err := m.client.handshake(ctx, watchedConn{plain, &shared.lastRead}, "h2")
	if err != nil {
		return nil, err
	}
	return c, nil
}

// RoundTrip replaces a connection that has gone silent.
func (m *multiplexer) RoundTrip(req *http.Request) (*http.Response, error) {
	req = req.WithContext(context.WithValue(req.Context(), dialFailedKey{}, m.dialFailed.Load()))
	overdue := m.client.Timeout(FirstPatience)
	if c := m.current.Load(); c.silence() > pingAfter+overdue {
		m.replace(c)
	}
	c, began := m.current.Load(), time.Now()
	res, err := c.RoundTrip(req)
	if err != nil && min(c.silence(), time.Since(began)) >= overdue {
		m.replace(c)
	}
	return res, err
}

func (m *multiplexer) replace(old *sharedConn) {
	if m.current.CompareAndSwap(old, m.newConn()) {
		old.CloseIdleConnections()
	}
}
