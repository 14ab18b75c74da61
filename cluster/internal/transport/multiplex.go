package transport

import (
	"context"
	"errors"
	"net"
	"net/http"
	"sync/atomic"
	"time"
)

// multiplexer sends all of a member's questions and probes over one HTTP/2 connection, where a timeout costs only the request's stream. With
// HTTP/1.1 it would close the connection, so an overloaded member would pay for each late response with another TLS handshake.
type multiplexer struct {
	*http.Transport
	fallback   http.RoundTripper     // for members without HTTP/2
	dialFailed atomic.Pointer[error] // the error of the last dial that has failed
}

const (
	// pingAfter is how long the connection may be silent before it is tested. Nothing else would close one whose packets get lost.
	pingAfter = 5 * time.Second
	// MaxStreams is how many questions a member answers concurrently on one connection. Further ones would wait, and so would probes.
	MaxStreams = 10_000
)

// errNoHTTP2 means that a member runs 1.7.0.
var errNoHTTP2 = errors.New("it does not support HTTP/2")

// dialFailedKey is the context key of what multiplexer.dialFailed was when a request began.
type dialFailedKey struct{}

func newMultiplexer(x *Client) *multiplexer {
	m := &multiplexer{fallback: x.Transport}
	m.Transport = &http.Transport{
		DialTLSContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
			if err := m.dialFailed.Load(); err != ctx.Value(dialFailedKey{}) {
				return nil, *err // Requests dial one after the other, so each would otherwise add its own timeout for a dead host.
			}
			c, err := x.dial(ctx, network, addr, "h2", "http/1.1")
			if err == nil && c.ConnectionState().NegotiatedProtocol == "h2" {
				return c, nil
			}
			if err == nil {
				err = errors.Join(errNoHTTP2, c.Close())
			}
			if ctx.Err() == nil {
				m.dialFailed.Store(&err)
			}
			return nil, err
		},
		Protocols: new(http.Protocols), HTTP2: &http.HTTP2Config{SendPingTimeout: pingAfter, PingTimeout: HeaderTimeout},
		MaxConnsPerHost: 1, IdleConnTimeout: IdleTimeout / 2, DisableCompression: true, MaxResponseHeaderBytes: MaxHeaderSize,
	}
	m.Protocols.SetHTTP2(true)
	return m
}

// RoundTrip sends a request whose body is in memory, so that the fallback can still read it.
func (m *multiplexer) RoundTrip(req *http.Request) (*http.Response, error) {
	failed := m.dialFailed.Load()
	if failed == nil || !errors.Is(*failed, errNoHTTP2) {
		res, err := m.Transport.RoundTrip(req.WithContext(context.WithValue(req.Context(), dialFailedKey{}, failed)))
		if !errors.Is(err, errNoHTTP2) {
			return res, err
		}
	}
	return m.fallback.RoundTrip(req)
}
