// Package plain serves plain HTTP requests with less time and memory than net/http, and leaves all others to that.
//
// A plain request is a GET or HEAD of HTTP/1.1 without a body, written in the one usual way, with no header field but
// those that registry clients send. The handler is the same for both, and so are the answers, if the handler sets their
// Content-Type, and sends no body for HEAD. The connection of a request that is not plain, or that has not arrived
// completely, is passed to net/http with the bytes that were read, and stays there. The same holds for TLS
// connections, except that those which negotiate HTTP/2 are passed on right after the handshake.
package plain

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"runtime"
	"sync"
	"sync/atomic"
)

// Server serves plain requests in front of an http.Server, with that one's Handler, ConnContext, ReadHeaderTimeout,
// IdleTimeout and ErrorLog.
type Server struct {
	http     *http.Server
	stopping atomic.Bool
	yielded  atomic.Int32 // connections that wait for their turn on a CPU

	mu      sync.Mutex // guards conns, and the change of stopping
	conns   map[*conn]struct{}
	running sync.WaitGroup // has no more additions once the server stops
}

// New returns a Server in front of s.
func New(s *http.Server) *Server { return &Server{http: s, conns: map[*conn]struct{}{}} }

// Listener returns a listener that the http.Server must serve. It has those connections of l that are not served here.
func (s *Server) Listener(l net.Listener) net.Listener {
	p := &listener{Listener: l, server: s, passed: make(chan net.Conn), failed: make(chan error), closed: make(chan struct{})}
	go p.run()
	return p
}

// Shutdown ends the http.Server and this one as http.Server.Shutdown does: it waits for running requests until ctx ends.
func (s *Server) Shutdown(ctx context.Context) error {
	s.stop(false)
	if err := s.http.Shutdown(ctx); err != nil {
		return err
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		s.running.Wait()
	}()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Close closes all connections of the http.Server and this one.
func (s *Server) Close() error {
	s.stop(true)
	return s.http.Close()
}

// stop closes the connections that wait for a request, or all.
func (s *Server) stop(all bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stopping.Store(true)
	for c := range s.conns {
		isIdle := c.state.CompareAndSwap(waiting, closed)
		if all {
			_ = c.socket.Close()
		} else if isIdle {
			go c.Close() // TLS first sends an alert, which blocks if the client does not read
		}
	}
}

// serve serves c until it is closed or passed on.
func (s *Server) serve(l *listener, c net.Conn) {
	p := &conn{server: s, listener: l, socket: c}
	switch c := c.(type) {
	case *tls.Conn:
		p.Conn = &encrypted{c, unreadable{Conn: c}}
		p.socket = c.NetConn()
	case Conn:
		p.Conn = c
	default:
		p.Conn = &unreadable{Conn: c}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopping.Load() {
		_ = p.socket.Close()
		return
	}
	s.conns[p] = struct{}{}
	s.running.Go(func() {
		p.serve()
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.conns, p)
	})
}

// yield lets other goroutines run first.
func (s *Server) yield() {
	s.yielded.Add(1)
	runtime.Gosched()
	s.yielded.Add(-1)
}

// yieldIfBusy makes a busy server work in stages: all reads, all handlers, and then all writes. The kernel's code and the handler's would
// otherwise evict each other from the CPU's caches at every request. For a single client, yielding would only wake another thread.
func (s *Server) yieldIfBusy() {
	if s.yielded.Load() > 0 {
		s.yield()
	}
}

// listener is what the http.Server serves.
type listener struct {
	net.Listener
	server *Server
	passed chan net.Conn
	failed chan error
	closed chan struct{}
	once   sync.Once
}

// run accepts connections until the listener is closed.
func (l *listener) run() {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			select {
			case l.failed <- err: // the http.Server decides whether to go on, and when
				continue
			case <-l.closed:
				return
			}
		}
		l.server.serve(l, c)
	}
}

// pass gives c to the http.Server.
func (l *listener) pass(c net.Conn) {
	select {
	case l.passed <- c:
	case <-l.closed:
		_ = c.Close()
	}
}

// Accept returns the next connection for the http.Server.
func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.passed:
		return c, nil
	case err := <-l.failed:
		return nil, err
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return l.Listener.Close()
}
