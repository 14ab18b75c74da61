//go:build linux

package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/cache/base/system"
)

// link delays IP packets, which many kernels cannot do for lack of netem. It is a TUN device that returns each packet with its two addresses
// swapped, which leaves the checksums valid. So what is sent to a server's public address arrives at its local one, and so does the reply.
//
// Packets also carry a logical clock, which counts sequential round trips. A client's packet has the highest count that any client has
// received, and the server's reply has one more. A connection that has not carried a request yet counts only for itself, because nothing
// else can have waited for it. Transfers that continue while a client waits for the CPU advance the clock, so a busy host adds a few.
type link struct {
	device      *os.File
	bitTime     float64 // nanoseconds
	up, down    map[netip.Addr]chan packet
	running     sync.WaitGroup
	stopRunning context.CancelFunc

	mu         sync.Mutex
	busyUntil  [2]time.Time // by direction: toward the clients, and toward the servers
	lastPacket time.Time
	bytes      int64
	atClients  int
	clocks     map[connection]clocks
}

// clocks has the highest counts that have reached the two ends of a connection.
type clocks struct {
	atClient, atServer int
	isUsed             bool // it has carried a request
}

// connection identifies a TCP connection by a server's public address and the client's port, which is also how that server sees its peer.
type connection = netip.AddrPort

type packet struct {
	data       []byte
	connection connection
	isUp       bool
	due        time.Time
	clock      int
}

const (
	deviceName = "far"
	serverPort = 443
	// longestQueue is the delay at which the link drops packets.
	longestQueue = 250 * time.Millisecond
	// maxInFlight is more packets than a link of 1 Gbit/s carries in half a second.
	maxInFlight = 1 << 16
)

// localAddress returns the address at which the server with a public address listens.
func localAddress(public netip.Addr) netip.Addr { return public.Prev() }

// openLink connects servers at some distances. They share its rate.
func openLink(megabits int64, roundTrips map[netip.Addr]time.Duration) (*link, error) {
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("open /dev/net/tun: %w", err)
	}
	request, _ := unix.NewIfreq(deviceName) // it fails only for a long name
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	l := &link{device: os.NewFile(uintptr(fd), deviceName), bitTime: 1000 / float64(megabits), clocks: map[connection]clocks{},
		up: map[netip.Addr]chan packet{}, down: map[netip.Addr]chan packet{}}
	commands := []string{fmt.Sprintf("ip link set %s mtu 1500 txqueuelen 10000 up", deviceName)}
	for public := range roundTrips {
		commands = append(commands, fmt.Sprintf("ip address add %s peer %s dev %s", localAddress(public), public, deviceName))
	}
	// Otherwise a connection would start with what the kernel has learned from another contestant's.
	err = os.WriteFile("/proc/sys/net/ipv4/tcp_no_metrics_save", []byte("1"), 0)
	if err := errors.Join(err, rig.Run(commands...)); err != nil {
		return nil, errors.Join(err, l.device.Close())
	}
	ctx, stop := context.WithCancel(context.Background())
	l.stopRunning = stop
	for public, roundTrip := range roundTrips {
		for _, ways := range []map[netip.Addr]chan packet{l.up, l.down} {
			way := make(chan packet, maxInFlight)
			ways[public] = way
			l.running.Go(func() { l.deliver(ctx, way, roundTrip/2) })
		}
	}
	l.running.Go(l.read)
	return l, nil
}

func (l *link) close() {
	l.stopRunning()
	_ = l.device.Close()
	l.running.Wait()
}

func (l *link) read() {
	for buf := make([]byte, 1500); ; {
		n, err := l.device.Read(buf)
		if err != nil {
			return
		}
		p, ok := reflected(buf[:n])
		ways := l.down
		if p.isUp {
			ways = l.up
		}
		if way := ways[p.connection.Addr()]; ok && way != nil && len(way) < cap(way) && l.admit(&p) {
			way <- p
		}
	}
}

// reflected returns a copy of a TCP packet with its addresses swapped. ok is false for anything else.
func reflected(data []byte) (p packet, ok bool) {
	const ipv4WithoutOptions, protocol, source, destination, ports = 0x45, 9, 12, 16, 20
	if len(data) < ports+4 || data[0] != ipv4WithoutOptions || data[protocol] != unix.IPPROTO_TCP {
		return p, false
	}
	p.data = append(p.data, data...)
	copy(p.data[source:destination], data[destination:ports])
	copy(p.data[destination:ports], data[source:destination])
	from, clientPort := binary.BigEndian.Uint16(data[ports:]), binary.BigEndian.Uint16(data[ports+2:])
	if p.isUp = clientPort == serverPort; p.isUp {
		clientPort = from
	}
	p.connection = netip.AddrPortFrom(netip.AddrFrom4([4]byte(data[destination:ports])), clientPort)
	return p, true
}

// admit queues a packet for the link's rate and stamps it. It returns false if the queue is full.
func (l *link) admit(p *packet) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	busyUntil, clock := &l.busyUntil[0], l.clocks[p.connection].atServer+1
	if p.isUp {
		busyUntil, clock = &l.busyUntil[1], max(l.atClients, l.clocks[p.connection].atClient)
	}
	if busyUntil.Sub(now) > longestQueue {
		return false
	}
	*busyUntil = system.Later(*busyUntil, now).Add(time.Duration(float64(8*len(p.data)) * l.bitTime))
	p.due, p.clock = *busyUntil, clock
	l.bytes += int64(len(p.data))
	l.lastPacket = system.Later(l.lastPacket, p.due)
	return true
}

func (l *link) deliver(ctx context.Context, way <-chan packet, delay time.Duration) {
	for {
		var p packet
		select {
		case p = <-way:
		case <-ctx.Done():
			return
		}
		time.Sleep(time.Until(p.due.Add(delay)))
		l.advanceClocks(p)
		_, _ = l.device.Write(p.data) // a failure is a lost packet
	}
}

func (l *link) advanceClocks(arrived packet) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.clocks[arrived.connection]
	if arrived.isUp {
		c.atServer = max(c.atServer, arrived.clock)
	} else {
		c.atClient = max(c.atClient, arrived.clock)
	}
	if c.isUsed {
		l.atClients = max(l.atClients, c.atClient)
	}
	l.clocks[arrived.connection] = c
}

// recordRequest records that a server has received a request, and returns the number of the round trip that its response completes.
func (l *link) recordRequest(on connection) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.clocks[on]
	c.isUsed = true
	l.clocks[on] = c
	return c.atServer + 1
}

// counts returns the counts since the last reset. bytes has both directions, with all headers.
func (l *link) counts() (roundTrips int, bytes int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.atClients, l.bytes
}

// reset sets the counts to 0. The link must be quiet.
func (l *link) reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.atClients, l.bytes = 0, 0
	clear(l.clocks)
}

// awaitQuiet returns once no packet has been sent for some time.
func (l *link) awaitQuiet(ctx context.Context, quiet time.Duration) error {
	for {
		l.mu.Lock()
		wait := time.Until(l.lastPacket.Add(quiet))
		l.mu.Unlock()
		if wait <= 0 {
			return nil
		}
		if err := system.Sleep(ctx, wait); err != nil {
			return err
		}
	}
}
