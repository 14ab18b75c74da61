package proxy

import (
	"context"
	"crypto/tls"
	"net"
	"syscall"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
)

// clientProbes finds clients that disappeared without closing their connections, for example after a power loss. By
// default, the kernel would keep such connections for a quarter of an hour. Earlier probes would be a large part of an idle site's traffic.
var clientProbes = net.KeepAliveConfig{Enable: true, Idle: 30 * time.Second, Interval: 10 * time.Second, Count: 3}

// ackTimeout is the maximum time without a TCP acknowledgement for sent data. A slow client may report a full receive
// buffer for as long as it needs to read 64 KiB. At minRate, that is a third of this time.
const ackTimeout = 3 * time.Minute

// Listen is like net.Listen, but ends connections to clients that disappeared within minutes.
func Listen(ctx context.Context, network, addr string) (net.Listener, error) {
	c := net.ListenConfig{KeepAliveConfig: clientProbes, Control: func(_, _ string, socket syscall.RawConn) error {
		return system.LimitSilence(socket, ackTimeout) // TCP_USER_TIMEOUT, which accepted connections inherit
	}}
	return c.Listen(ctx, network, addr)
}

// connKey is the context key for the connection of a request.
type connKey struct{}

// tlsConn is a *tls.Conn, or package plain's wrapper of one.
type tlsConn interface{ NetConn() net.Conn }

var _ tlsConn = (*tls.Conn)(nil)
