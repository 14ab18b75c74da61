package plain

import (
	"crypto/tls"
	"time"
)

// encrypted is a TLS connection that speaks HTTP/1.1. If it is passed on, net/http takes Request.TLS from its ConnectionState method.
type encrypted struct {
	*tls.Conn
	unread unreadable
}

func (c *encrypted) Unread(b []byte)            { c.unread.Unread(b) }
func (c *encrypted) Read(p []byte) (int, error) { return c.unread.Read(p) }

// handshake completes the TLS handshake of an encrypted connection, and reports whether the connection stays here. Otherwise net/http gets
// it: either to speak HTTP/2, or to meet the same handshake error, which it logs and answers if the client has sent plain HTTP.
func (c *conn) handshake() bool {
	own, isEncrypted := c.Conn.(*encrypted)
	if !isEncrypted {
		return true
	}
	_ = own.SetDeadline(deadlineAfter(c.server.http.ReadHeaderTimeout)) // the handshake reports the error
	err := own.Handshake()
	_ = own.SetDeadline(time.Time{})
	state := own.ConnectionState()
	isHTTP1 := state.NegotiatedProtocol == "" || state.NegotiatedProtocol == "http/1.1"
	if err == nil && isHTTP1 {
		c.tls = &state
		return true
	}
	if c.state.CompareAndSwap(waiting, working) {
		c.listener.pass(own.Conn)
	}
	return false
}
