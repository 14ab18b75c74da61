// Package networktest is the network in memory of all tests. Hosts listen and dial, lose power, and are cut off from each other. It keeps to
// virtual time in a testing/synctest bubble.
package networktest

import (
	"context"
	"fmt"
	"net"
	"sync"
	"syscall"
	"time"
)

// Net is a network. The zero value is ready. A host is an address without its port.
type Net struct {
	// Travel is how long bytes take from host to host. What is sent across a cut then waits for it to heal, as in the buffers of a kernel.
	// With 0, a connection is a net.Pipe: it has no buffer, and a cut does not stop it.
	Travel time.Duration
	// Wrap returns what is used in place of one end of a new connection. Optional.
	Wrap func(c net.Conn, remote string) net.Conn

	mu        sync.Mutex
	listeners map[string]*Listener // by address
	streams   map[*stream]bool
	cuts      map[Way]bool
	off       map[string]bool // hosts without power
	changed   chan struct{}   // closed at the next change of cuts or off
}

// Way is a direction between two hosts.
type Way struct{ From, To string }

// lock locks n, and makes its maps at the first call.
func (n *Net) lock() {
	n.mu.Lock()
	if n.listeners == nil {
		n.listeners, n.streams, n.cuts, n.off = map[string]*Listener{}, map[*stream]bool{}, map[Way]bool{}, map[string]bool{}
	}
}

func hostOf(addr string) string {
	if host, _, err := net.SplitHostPort(addr); err == nil {
		return host
	}
	return addr
}

// Open reports whether what one host sends arrives at another.
func (n *Net) Open(from, to string) bool {
	n.lock()
	defer n.mu.Unlock()
	return !n.cuts[Way{from, to}] && !n.off[from] && !n.off[to]
}

// Connected reports whether both ways between two hosts are open.
func (n *Net) Connected(a, b string) bool { return n.Open(a, b) && n.Open(b, a) }

// Changed returns a channel that is closed when a way is cut or opened. Call it before Open or Connected.
func (n *Net) Changed() <-chan struct{} {
	n.lock()
	defer n.mu.Unlock()
	if n.changed == nil {
		n.changed = make(chan struct{})
	}
	return n.changed
}

func (n *Net) change(f func()) {
	n.lock()
	defer n.mu.Unlock()
	f()
	if n.changed != nil {
		close(n.changed)
		n.changed = nil
	}
}

// await waits until ok, and returns false if stop is closed before.
func (n *Net) await(stop <-chan struct{}, ok func() bool) bool {
	for !ok() {
		changed := n.Changed()
		if ok() {
			break
		}
		select {
		case <-changed:
		case <-stop:
			return false
		}
	}
	return true
}

// Cut cuts some ways.
func (n *Net) Cut(ways ...Way) {
	n.change(func() {
		for _, w := range ways {
			n.cuts[w] = true
		}
	})
}

// Heal undoes all cuts.
func (n *Net) Heal() { n.change(func() { clear(n.cuts) }) }

// Power turns a host on or off. One that is turned on has lost its connections.
func (n *Net) Power(host string, on bool) {
	n.change(func() { n.off[host] = !on })
	if on {
		n.HangUp(host)
	}
}

// HangUp ends all connections of a host, as its kernel does when a process dies.
func (n *Net) HangUp(host string) {
	n.end(func(s *stream) bool { return s.From == host || s.To == host })
}

// BreakCut ends all connections across a cut.
func (n *Net) BreakCut() { n.end(func(s *stream) bool { return !n.Connected(s.From, s.To) }) }

// Drop closes what listens on an address, and ends the connections that it has accepted.
func (n *Net) Drop(addr string) {
	if l := n.listener(addr); l != nil {
		_ = l.Close() // it does not fail
		n.end(func(s *stream) bool { return s.listener == l })
	}
}

func (n *Net) listener(addr string) *Listener {
	n.lock()
	defer n.mu.Unlock()
	return n.listeners[addr]
}

// Listen takes an address, which must be free.
func (n *Net) Listen(addr string) (*Listener, error) {
	n.lock()
	defer n.mu.Unlock()
	if n.listeners[addr] != nil {
		return nil, fmt.Errorf("listen %s: address in use", addr)
	}
	l := &Listener{net: n, addr: address(addr), conns: make(chan net.Conn), closed: make(chan struct{})}
	n.listeners[addr] = l
	return l, nil
}

// Dial connects from a host or an address to an address. Across a cut it waits for that to heal. Where nobody listens it is refused.
func (n *Net) Dial(ctx context.Context, from, to string) (net.Conn, error) {
	way := Way{hostOf(from), hostOf(to)}
	if !n.await(ctx.Done(), func() bool { return n.Connected(way.From, way.To) }) {
		return nil, context.Cause(ctx)
	}
	time.Sleep(2 * n.Travel)
	var err error = &net.OpError{Op: "dial", Net: "tcp", Addr: address(to), Err: syscall.ECONNREFUSED}
	l := n.listener(to)
	if l == nil {
		return nil, err
	}
	s, client, server := n.connect(way, l)
	if n.Wrap != nil {
		client, server = n.Wrap(client, to), n.Wrap(server, from)
	}
	select {
	case l.conns <- server:
		return client, nil
	case <-l.closed:
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	s.end()
	return nil, err
}

// Listener is a net.Listener in a Net.
type Listener struct {
	net    *Net
	addr   address
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

// Conns returns the channel from which Accept takes connections.
func (l *Listener) Conns() <-chan net.Conn { return l.conns }

// Accept implements net.Listener.
func (l *Listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close frees the address. Connections stay open.
func (l *Listener) Close() error {
	l.once.Do(func() {
		l.net.lock()
		defer l.net.mu.Unlock()
		delete(l.net.listeners, string(l.addr))
		close(l.closed)
	})
	return nil
}

// Addr implements net.Listener.
func (l *Listener) Addr() net.Addr { return l.addr }

type address string

func (address) Network() string  { return "pipe" }
func (a address) String() string { return string(a) }
