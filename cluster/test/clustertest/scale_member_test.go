package clustertest_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/networktest"
	"github.com/tidepool-oci/tidepool/cluster"
	"github.com/tidepool-oci/tidepool/cluster/membership"
	"github.com/tidepool-oci/tidepool/cluster/test/clustertest"
)

type ringMember = cluster.Member

// simCluster has the members and their networks. As in the chart, they find each other by a name that resolves to all of them.
type simCluster struct {
	t        *testing.T
	dir      string
	gossip   *clustertest.Net
	peers    *networktest.Net
	registry *registry
	started  int
	stopping sync.WaitGroup

	mu      sync.Mutex
	members []*member
}

func newCluster(t *testing.T) *simCluster {
	c := &simCluster{t: t, dir: t.TempDir(), gossip: clustertest.New(1), peers: &networktest.Net{Travel: 100 * time.Microsecond}, registry: &registry{}}
	c.gossip.Delay(500*time.Microsecond, 2*time.Millisecond)
	return c
}

func (c *simCluster) live() []*member {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.members)
}

func (c *simCluster) lookUp(context.Context, string) (all []netip.Addr, _ error) {
	for _, m := range c.live() {
		all = append(all, m.addr)
	}
	return all, nil
}

func (c *simCluster) ownerOf(ref content.Ref) *member {
	all := c.live()
	name := all[0].gossip.View().Ring.Owners(cluster.KeyOf(ref), 1)[0].Name
	return all[slices.IndexFunc(all, func(m *member) bool { return m.name == name })]
}

// grow starts members with new names and addresses.
func (c *simCluster) grow(n int) {
	for range n {
		c.started++
		m := &member{name: fmt.Sprint("node-", c.started), addr: netip.AddrFrom4([4]byte{10, 0, byte(c.started >> 8), byte(c.started)})}
		if err := m.start(c); err != nil {
			c.t.Fatal(err)
		}
		c.mu.Lock()
		c.members = append(c.members, m)
		c.mu.Unlock()
		time.Sleep(time.Second / startsPerSecond)
	}
}

// crash ends one member and some others without a word.
func (c *simCluster) crash(n int, first *member) {
	c.mu.Lock()
	defer c.mu.Unlock()
	others := slices.DeleteFunc(c.members, func(m *member) bool { return m == first })
	for _, m := range append([]*member{first}, others[:n-1]...) {
		c.end(m)
	}
	c.members = others[n-1:]
}

func (c *simCluster) end(m *member) {
	c.stopping.Go(func() {
		if err := m.stop(); err != nil {
			c.t.Errorf("%s: %v", m.name, err)
		}
	})
}

func (c *simCluster) stop() {
	for _, m := range c.live() {
		c.end(m)
	}
	c.stopping.Wait()
	time.Sleep(5 * time.Minute) // until memberlist's timers have run out
}

// What is counted for each member.
const (
	packets = iota
	exchanges
	gossipSent
	views
	requests
	dialed
	accepted
	sent
	counters
)

var counterNames = [counters]string{"gossip packets sent", "gossip streams opened", "gossip bytes sent", "views built", "peer requests answered",
	"peer connections opened", "peer connections accepted", "peer bytes sent"}

type cost [counters]int64

type member struct {
	name   string
	addr   netip.Addr
	gossip *membership.Members
	store  *cache.Cache
	count  [counters]atomic.Int64
	stop   func() error
}

func (m *member) cost() (c cost) {
	for i := range c {
		c[i] = m.count[i].Load()
	}
	c[views] = int64(m.gossip.View().Version)
	return c
}

var secrets = [][]byte{[]byte("a secret of sixteen bytes and more")}

// start connects the parts as a server does, but for claims: nothing is pushed.
func (m *member) start(c *simCluster) error {
	ctx, cancel := context.WithCancel(c.t.Context())
	gossipAddr, peerAddr := netip.AddrPortFrom(m.addr, 7946), netip.AddrPortFrom(m.addr, 7947).String()
	identity, err1 := membership.Identify(m.name, secrets)
	transport, err2 := c.gossip.Listen(gossipAddr)
	listener, err := c.peers.Listen(peerAddr)
	if err = errors.Join(err1, err2, err); err == nil {
		m.gossip, err = membership.Join(ctx, membership.Options{Name: m.name, Secrets: secrets, Bind: gossipAddr.String(), PeerAddr: peerAddr,
			Join: []string{"members.test"}, Lookup: c.lookUp, Transport: newCountedTransport(ctx, transport, m)})
	}
	if err != nil {
		cancel()
		return err
	}
	view, traffic := m.gossip.View, new(cluster.Traffic)
	sharing := &cluster.Sharing{View: view, Traffic: traffic}
	router := &cluster.Router{View: view, Next: c.registry, Sharing: sharing,
		Remotes: &cluster.Remotes{Identity: identity, Traffic: traffic, Refused: m.gossip.Refresh, Dial: m.dialer(c.peers)}}
	copies := &cluster.Copies{Router: router, Changed: m.gossip.Changed}
	m.store, err = cache.New(ctx, router, cache.Options{Dir: filepath.Join(c.dir, m.name), Disk: 64 << 20, Memory: 1 << 20, ScrubRate: -1,
		Keep: router.Keep, ReportCorrupt: router.ReportCorrupt, Owns: router.Owns, Landed: copies.Landed, Named: copies.Named})
	if err != nil {
		cancel()
		return err
	}
	copies.Store, sharing.Store = m.store, m.store
	server := (&cluster.Peer{Store: m.store, Identity: identity, Traffic: traffic, Sharing: sharing,
		Receiver: &cluster.CopyReceiver{Store: m.store}}).Server()
	handler := server.Handler
	server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		m.count[requests].Add(1)
		handler.ServeHTTP(w, r)
	})
	var work sync.WaitGroup
	work.Go(func() { _ = server.ServeTLS(countedListener{listener, m}, "", "") }) // both end with the member
	work.Go(func() { _ = copies.Run(ctx) })
	work.Go(func() {
		time.Sleep(time.Second) // the time that a server takes to become ready
		m.gossip.SetState(cluster.Ready)
	})
	m.stop = func() error {
		err := errors.Join(transport.Shutdown(), server.Close())
		c.peers.HangUp(m.addr.String())
		cancel()
		work.Wait()
		return errors.Join(err, m.gossip.Close(), sharing.Close(), router.Remotes.Close(), m.store.Close())
	}
	return nil
}

func (m *member) pull(ctx context.Context, image image) error {
	for _, ref := range []content.Ref{image.tag, image.config, image.layer} {
		b, err := m.store.Open(ctx, ref, content.Whole)
		if err != nil {
			return err
		}
		if err := errors.Join(b.SendRange(ctx, io.Discard, 0, b.Size), b.Close()); err != nil {
			return err
		}
	}
	return nil
}

func (m *member) dialer(peers *networktest.Net) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, _, addr string) (net.Conn, error) {
		m.count[dialed].Add(1)
		conn, err := peers.Dial(ctx, m.addr.String(), addr)
		if err != nil {
			return nil, err
		}
		return countedConn{conn, &m.count[sent]}, nil
	}
}

type countedConn struct {
	net.Conn
	bytes *atomic.Int64
}

func (c countedConn) Write(p []byte) (int, error) {
	c.bytes.Add(int64(len(p)))
	return c.Conn.Write(p)
}

type countedListener struct {
	net.Listener
	of *member
}

func (l countedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	l.of.count[accepted].Add(1)
	return countedConn{conn, &l.of.count[sent]}, nil
}

type countedTransport struct {
	memberlist.Transport
	of      *member
	streams chan net.Conn
}

func newCountedTransport(ctx context.Context, inner memberlist.Transport, of *member) countedTransport {
	t := countedTransport{inner, of, make(chan net.Conn)}
	go func() {
		for {
			select {
			case conn := <-inner.StreamCh():
				select {
				case t.streams <- countedConn{conn, &of.count[gossipSent]}:
				case <-ctx.Done():
					_ = conn.Close() // the member has crashed
				}
			case <-ctx.Done():
				return
			}
		}
	}()
	return t
}

func (t countedTransport) StreamCh() <-chan net.Conn { return t.streams }

func (t countedTransport) WriteTo(p []byte, addr string) (time.Time, error) {
	t.of.count[packets].Add(1)
	t.of.count[gossipSent].Add(int64(len(p)))
	return t.Transport.WriteTo(p, addr)
}

func (t countedTransport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	t.of.count[exchanges].Add(1)
	conn, err := t.Transport.DialTimeout(addr, timeout)
	if err != nil {
		return nil, err
	}
	return countedConn{conn, &t.of.count[gossipSent]}, nil
}
