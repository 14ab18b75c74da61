// Package clustertest is a network in memory for clusters under test: it loses and delays packets by a seed, is cut
// and heals when told, and keeps to virtual time in a testing/synctest bubble.
package clustertest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/tidepool-oci/tidepool/cache/test/networktest"
)

// queue is how many packets wait at an address, as in a socket's buffer: one more is lost.
const queue = 1024

// Net is a network. Hosts are told apart by their address without the port.
type Net struct {
	hosts networktest.Net // has the cuts and the streams

	mu       sync.Mutex
	random   *rand.Rand
	loss     float64
	min, max time.Duration
	at       map[netip.AddrPort]*Transport
	tap      func([]byte)
	dials    map[netip.AddrPort]int
}

// New is a network without loss or delay.
func New(seed uint64) *Net {
	n := &Net{random: rand.New(rand.NewPCG(seed, seed)), at: map[netip.AddrPort]*Transport{}, dials: map[netip.AddrPort]int{}}
	n.hosts.Wrap = func(c net.Conn, remote string) net.Conn {
		return conn{c, n, net.TCPAddrFromAddrPort(netip.MustParseAddrPort(remote))}
	}
	return n
}

// Lose loses that part of all packets from now on; streams lose nothing.
func (n *Net) Lose(part float64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.loss = part
}

// Delay has each packet, and the beginning of each stream, take between min and max.
func (n *Net) Delay(min, max time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.min, n.max = min, max
}

// Cut keeps all of hosts a from reaching hosts b, and, unless oneWay, b from reaching a. Streams across break.
func (n *Net) Cut(a, b []netip.Addr, oneWay bool) {
	var ways []networktest.Way
	for _, from := range a {
		for _, to := range b {
			ways = append(ways, networktest.Way{From: from.String(), To: to.String()})
			if !oneWay {
				ways = append(ways, networktest.Way{From: to.String(), To: from.String()})
			}
		}
	}
	n.hosts.Cut(ways...)
	n.hosts.BreakCut()
}

// Tap has f see all that is sent from now on, packets and streams alike, one at a time.
func (n *Net) Tap(f func([]byte)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.tap = f
}

func (n *Net) sees(b []byte) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.tap != nil {
		n.tap(b)
	}
}

// Dials is how many streams to there were asked for, whether it answered or not.
func (n *Net) Dials(there netip.AddrPort) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.dials[there]
}

// Heal undoes all cuts.
func (n *Net) Heal() { n.hosts.Heal() }

// Listen is the transport of one member at addr, which must be free.
func (n *Net) Listen(addr netip.AddrPort) (*Transport, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	streams, err := n.hosts.Listen(addr.String())
	if err != nil {
		return nil, fmt.Errorf("clustertest: %s is taken", addr)
	}
	t := &Transport{net: n, addr: addr, packets: make(chan *memberlist.Packet, queue), streams: streams}
	n.at[addr] = t
	return t, nil
}

// way says who is at to, whether what goes there from host arrives, and how long it takes.
func (n *Net) way(from netip.Addr, to netip.AddrPort) (there *Transport, open, lost bool, takes time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	takes = n.min
	if n.max > n.min {
		takes += time.Duration(n.random.Int64N(int64(n.max - n.min)))
	}
	return n.at[to], n.hosts.Open(from.String(), to.Addr().String()), n.random.Float64() < n.loss, takes
}

// Transport is one member's way into the Net.
type Transport struct {
	net     *Net
	addr    netip.AddrPort
	packets chan *memberlist.Packet
	streams *networktest.Listener
	once    sync.Once
}

// FinalAdvertiseAddr is where it listens.
func (t *Transport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return t.addr.Addr().AsSlice(), int(t.addr.Port()), nil
}

// WriteTo sends a packet, which may be lost.
func (t *Transport) WriteTo(b []byte, addr string) (time.Time, error) {
	to, err := netip.ParseAddrPort(addr)
	if err != nil {
		return time.Time{}, err
	}
	t.net.sees(b)
	there, open, lost, takes := t.net.way(t.addr.Addr(), to)
	if there != nil && open && !lost {
		p := &memberlist.Packet{Buf: slices.Clone(b), From: net.UDPAddrFromAddrPort(t.addr)}
		deliver := func() {
			p.Timestamp = time.Now()
			select {
			case there.packets <- p:
			default:
			}
		}
		if takes > 0 {
			time.AfterFunc(takes, deliver)
		} else {
			go deliver() // concurrent zero-delay timers in a synctest bubble crash the race detector (golang/go#78156)
		}
	}
	return time.Now(), nil
}

// PacketCh is where packets arrive.
func (t *Transport) PacketCh() <-chan *memberlist.Packet { return t.packets }

// StreamCh is where streams arrive.
func (t *Transport) StreamCh() <-chan net.Conn { return t.streams.Conns() }

// DialTimeout begins a stream. Nobody there refuses at once; across a cut it times out.
func (t *Transport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	to, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, err
	}
	t.net.mu.Lock()
	t.net.dials[to]++
	t.net.mu.Unlock()
	_, open, _, takes := t.net.way(t.addr.Addr(), to)
	_, back, _, more := t.net.way(to.Addr(), t.addr)
	if takes += more; !open || !back || takes > timeout {
		time.Sleep(timeout)
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: os.ErrDeadlineExceeded}
	}
	time.Sleep(takes)
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return t.net.hosts.Dial(ctx, t.addr.String(), to.String())
}

// Shutdown frees the address.
func (t *Transport) Shutdown() error {
	t.once.Do(func() {
		t.net.mu.Lock()
		defer t.net.mu.Unlock()
		delete(t.net.at, t.addr)
		_ = t.streams.Close() // it does not fail
	})
	return nil
}

// conn is one end, which knows the address of the other.
type conn struct {
	net.Conn
	net    *Net
	remote net.Addr
}

func (c conn) RemoteAddr() net.Addr { return c.remote }

func (c conn) Write(b []byte) (int, error) {
	c.net.sees(b)
	return c.Conn.Write(b)
}
