package networktest

import (
	"bytes"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// stream is a connection.
type stream struct {
	Way
	net      *Net
	listener *Listener
	pipes    []net.Conn // what is closed to end it
	ended    chan struct{}
	once     sync.Once
}

// connect returns a new stream and its two ends.
func (n *Net) connect(way Way, l *Listener) (s *stream, client, server net.Conn) {
	s = &stream{Way: way, net: n, listener: l, ended: make(chan struct{})}
	client, server = net.Pipe()
	if n.Travel == 0 {
		s.pipes = []net.Conn{server}
		client = &unbufferedEnd{Conn: client}
		server = serverEnd{&unbufferedEnd{Conn: server}, s}
	} else {
		near := server
		var far net.Conn
		far, server = net.Pipe()
		s.pipes = []net.Conn{client, near, far, server}
		go s.carry(way.From, way.To, near, far)
		go s.carry(way.To, way.From, far, near)
	}
	n.lock()
	defer n.mu.Unlock()
	n.streams[s] = true
	return s, client, server
}

// unbufferedEnd is an end of a stream whose writes wait until the other end reads.
type unbufferedEnd struct {
	net.Conn
	isClosingTLS atomic.Bool
}

// crypto/tls sets a write deadline of closeNotifyTimeout, and then sends close_notify: a record with two bytes of content.
const closeNotifyTimeout = 5 * time.Second

var tlsAlertHeader = []byte{23, 3, 3, 0, 19}

func (c *unbufferedEnd) SetWriteDeadline(t time.Time) error {
	c.isClosingTLS.Store(time.Until(t).Round(time.Second) == closeNotifyTimeout)
	return c.Conn.SetWriteDeadline(t)
}

// Write discards close_notify, which a kernel would buffer; the other end learns the same from the end of the stream. If that end is not
// reading, the deadline would never pass: net/http holds a lock meanwhile, and a goroutine that waits for a lock stops virtual time.
func (c *unbufferedEnd) Write(p []byte) (int, error) {
	if c.isClosingTLS.Load() && bytes.HasPrefix(p, tlsAlertHeader) {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

// serverEnd lets the Net forget a stream that is closed.
type serverEnd struct {
	*unbufferedEnd
	stream *stream
}

func (c serverEnd) Close() error {
	c.stream.end()
	return nil
}

// end ends the streams that match.
func (n *Net) end(match func(*stream) bool) {
	n.lock()
	all := slices.Collect(maps.Keys(n.streams))
	n.mu.Unlock()
	for _, s := range all {
		if match(s) {
			s.end()
		}
	}
}

func (s *stream) end() {
	s.once.Do(func() {
		s.net.lock()
		delete(s.net.streams, s)
		s.net.mu.Unlock()
		close(s.ended)
		for _, c := range s.pipes {
			_ = c.Close() // of a pipe: it does not fail
		}
	})
}

// buffered is how many pieces are on their way, or wait for a cut to heal, before the sender has to wait. That is more than any
// body in a test, so that nobody waits while it closes a connection, which net/http does under a lock.
const buffered = 1024

// carry copies src to dst while the way is open.
func (s *stream) carry(from, to string, src, dst net.Conn) {
	pieces := make(chan []byte, buffered)
	go s.read(src, pieces)
	open := func() bool { return s.net.Open(from, to) }
	for p := range pieces {
		if !s.net.await(s.ended, open) {
			return
		}
		time.Sleep(s.net.Travel)
		if _, err := dst.Write(p); err != nil {
			break
		}
	}
	if s.net.await(s.ended, open) {
		s.end()
	}
}

func (s *stream) read(src net.Conn, pieces chan<- []byte) {
	defer close(pieces)
	buf := make([]byte, 16<<10)
	for {
		n, err := src.Read(buf)
		if n > 0 {
			select {
			case pieces <- bytes.Clone(buf[:n]):
			case <-s.ended:
				return
			}
		}
		if err != nil {
			return
		}
	}
}
