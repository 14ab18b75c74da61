package plain

import (
	"context"
	"crypto/tls"
	"log"
	"net"
	"net/http"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"
)

// Conn is a connection that can be passed to net/http after bytes were read from it.
type Conn interface {
	net.Conn
	Unread(b []byte) // Read returns b first
}

// unreadable makes a Conn of any connection.
type unreadable struct {
	net.Conn
	unread []byte
}

func (c *unreadable) Unread(b []byte) { c.unread = b }

func (c *unreadable) Read(p []byte) (int, error) {
	if len(c.unread) == 0 {
		return c.Conn.Read(p)
	}
	n := copy(p, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

// The states of a connection.
const (
	waiting int32 = iota // for a request
	working
	closed // while it waited, because the server stops
)

// conn is a connection whose requests were all plain so far.
type conn struct {
	Conn
	server   *Server
	listener *listener
	socket   net.Conn             // below TLS, so that closing it never blocks
	tls      *tls.ConnectionState // nil: the connection is not encrypted
	ctx      context.Context
	client   string // address
	state    atomic.Int32
	rest     []byte // was read after the last request

	request       *request // its memory serves the next one too, unless somebody may still use it
	response      response
	reader        reader
	reads, writes deadline
	watcher       chan struct{} // closed when watch has ended; nil: it does not run
}

// deadline is the one that a connection has for reads or for writes.
type deadline struct{ at time.Time }

// move sets another one. To move it by less than a second is not worth the call.
func (d *deadline) move(to time.Time, set func(time.Time) error) error {
	if by := to.Sub(d.at); 0 <= by && by < time.Second {
		return nil
	}
	d.at = to
	return set(to)
}

// buffers has memory for reading a request, and for writing a header.
var buffers = sync.Pool{New: func() any { return new([maxRequest]byte) }}

// headers has the maps of response headers. One for each connection would have left the CPU cache by its next request.
var headers = sync.Pool{New: func() any { return http.Header{} }}

// serve answers requests until the client or the server ends the connection, or until one is not plain.
func (c *conn) serve() {
	if !c.handshake() {
		return
	}
	c.ctx = context.WithValue(context.Background(), http.ServerContextKey, c.server.http)
	if with := c.server.http.ConnContext; with != nil {
		c.ctx = with(c.ctx, c.Conn)
	}
	c.ctx = context.WithValue(c.ctx, http.LocalAddrContextKey, c.LocalAddr())
	c.client = c.RemoteAddr().String()
	c.reader.init(c.Conn)
	c.readWithin(c.server.http.ReadHeaderTimeout)
	for c.next() && c.answer() {
		c.readWithin(c.server.http.IdleTimeout)
	}
}

// readWithin sets the time within which the next request must come.
func (c *conn) readWithin(timeout time.Duration) {
	_ = c.reads.move(deadlineAfter(timeout), c.SetReadDeadline) // the next read reports the error
}

// deadlineAfter returns the deadline for one of http.Server's timeouts, where zero means none.
func deadlineAfter(timeout time.Duration) time.Time {
	if timeout <= 0 {
		return time.Time{}
	}
	return time.Now().Add(timeout)
}

// next reads the next plain request. It returns false if the connection is closed or was passed to net/http.
func (c *conn) next() bool {
	var b *[maxRequest]byte
	var n int
	var err error
	if len(c.rest) > 0 {
		b = buffers.Get().(*[maxRequest]byte)
		n = copy(b[:], c.rest)
	} else {
		c.server.yield() // when others have work, the next request often arrives before this one asks for it
		b, n, err = c.reader.next(c.Conn)
	}
	defer buffers.Put(b)
	if n == 1 && err == nil { // watch has read the first byte
		n, _ = c.Read(b[1:]) // net/http gets an incomplete request, and the error again
		n++
	}
	if n <= 0 { // TLS may return the last request together with EOF, which the next read repeats
		_ = c.Close()
		return false
	}
	if !c.state.CompareAndSwap(waiting, working) {
		return false
	}
	c.server.yieldIfBusy()
	if c.request == nil {
		c.request = &request{}
	}
	used := c.request.parse(b[:n])
	if used == 0 {
		_ = c.writes.move(time.Time{}, c.SetWriteDeadline) // the next write reports the error
		c.Unread(append([]byte(nil), b[:n]...))
		c.listener.pass(c.Conn)
		return false
	}
	c.rest = append([]byte(nil), b[used:n]...)
	return true
}

// answer has the handler answer the request. It returns false if the connection cannot be used for another one.
func (c *conn) answer() (again bool) {
	r := c.request
	ctx := &requestContext{Context: c.ctx, conn: c}
	w := &c.response // nobody uses that of the last request any more
	*w = response{conn: c, method: r.Method, ctx: ctx, header: headers.Get().(http.Header), length: -1}
	r.Request = *r.WithContext(ctx)
	r.RemoteAddr = c.client
	r.TLS = c.tls
	defer func() {
		if v := recover(); v != nil && v != http.ErrAbortHandler {
			c.logf("http: panic serving %v: %v\n%s", c.client, v, debug.Stack())
		}
		if ctx.end() { // then what has begun with the request may go on
			c.request = nil
		}
		if !again && !w.hijacked {
			w.release()
			discardInput(c.socket)
			_ = c.Close()
		}
	}()
	c.server.http.Handler.ServeHTTP(w, &r.Request)
	c.server.yieldIfBusy()
	if w.hijacked || !w.finish() {
		return false
	}
	clear(w.header)
	headers.Put(w.header)
	w.header = nil
	return c.state.CompareAndSwap(working, waiting) && !c.server.stopping.Load()
}

func (c *conn) logf(format string, args ...any) {
	if to := c.server.http.ErrorLog; to != nil {
		to.Printf(format, args...)
		return
	}
	log.Printf(format, args...)
}

// watch reads from the connection while a request is answered, and calls leave when the client has closed it.
func (c *conn) watch(leave func()) {
	_ = c.reads.move(time.Time{}, c.SetReadDeadline)
	done := make(chan struct{})
	c.watcher = done
	go func() {
		defer close(done)
		var b [1]byte
		if n, err := c.Read(b[:]); n > 0 {
			c.rest = append(c.rest, b[0]) // the next request has begun
		} else if err != nil {
			leave()
		}
	}()
}

// unwatch ends watch.
func (c *conn) unwatch() {
	if c.watcher != nil {
		_ = c.reads.move(time.Unix(1, 0), c.SetReadDeadline)
		<-c.watcher
		c.watcher = nil
	}
}
