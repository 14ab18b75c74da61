package cluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/test/networktest"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cache/test/tunetest"
)

// lossyNetwork connects the members of a cluster as TCP does: a lost packet only makes bytes late, and so does a host that stalls.
type lossyNetwork struct {
	networktest.Net
	cluster *fakeCluster

	mu         sync.Mutex
	random     *rand.Rand
	loss       float64       // share of the packets
	lostSYNs   float64       // share of the new connections
	queueDelay time.Duration // of every response
}

const (
	retransmissionTime    = 200 * time.Millisecond
	synRetransmissionTime = time.Second
)

// newLossyCluster returns a cluster on a network that loses nothing yet. A guard, if there is one, requires each client's own login.
func newLossyCluster(t *testing.T, w *fakeRegistry, g *guard, members, replicas int, seed uint64) (*fakeCluster, *lossyNetwork) {
	t.Cleanup(func() { time.Sleep(time.Minute) }) // for the last bytes on their way
	c := newClusterOf(t, w, 0, replicas)
	c.guard = g
	for range members {
		c.add()
	}
	c.agree()
	l := &lossyNetwork{Travel: 100 * time.Microsecond, cluster: c, random: rand.New(rand.NewPCG(seed, 1))}
	for _, n := range c.nodes {
		listener, err := l.Listen(n.Addr)
		if err != nil {
			c.t.Fatal(err)
		}
		server := (&Peer{Identity: n.who}).Server()
		server.Handler = n
		go func() { _ = server.ServeTLS(listener, "", "") }()
		n.router.Remotes.Dial = func(ctx context.Context, _, addr string) (net.Conn, error) { return l.dial(ctx, n.Addr, addr) }
		c.t.Cleanup(func() {
			l.Heal()
			l.Drop(n.Addr)
			_ = server.Close()
		})
	}
	return c, l
}

func (l *lossyNetwork) set(change func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change()
}

func (l *lossyNetwork) happens(share *float64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.random.Float64() < *share
}

func (l *lossyNetwork) dial(ctx context.Context, from, to string) (net.Conn, error) {
	if l.happens(&l.lostSYNs) {
		if err := system.Sleep(ctx, synRetransmissionTime); err != nil {
			return nil, err
		}
	}
	c, err := l.Dial(ctx, from, to)
	if err != nil {
		return nil, err
	}
	return &lossyConn{Conn: c, network: l}, nil
}

type lossyConn struct {
	net.Conn
	network *lossyNetwork
	arrived time.Time // when the last delay ended
}

// Read delays the first bytes of a burst, because TCP repairs losses in the middle of one within a round trip.
func (c *lossyConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if l := c.network; n > 0 && time.Since(c.arrived) > l.Travel {
		var delay time.Duration
		l.set(func() { delay = l.queueDelay })
		for wait := retransmissionTime; wait <= 2*retransmissionTime && l.happens(&l.loss); wait *= 2 {
			delay += wait
		}
		time.Sleep(delay)
	}
	c.arrived = time.Now()
	return n, err
}

// stall keeps all packets from and to a member waiting, until Heal.
func (l *lossyNetwork) stall(n *node) {
	host := func(n *node) string {
		host, _, _ := net.SplitHostPort(n.Addr)
		return host
	}
	for _, other := range l.cluster.without(n) {
		l.Cut(networktest.Way{From: host(n), To: host(other)}, networktest.Way{From: host(other), To: host(n)})
	}
}

// blobsOf returns new blobs of one owner.
func (c *fakeCluster) blobsOf(owner *node, n, size int) (refs []cache.Ref) {
	for len(refs) < n {
		b := fmt.Appendf(make([]byte, 0, size), "%d", len(c.fakeRegistry.blobs))[:size]
		if ref := c.fakeRegistry.put(cache.KindBlob, "library/app", b); c.owner(ref, 0) == owner {
			refs = append(refs, ref)
		}
	}
	return refs
}

// learnLatencies has each member ask each other one, so that it uses the shortest timeouts from then on.
func (c *fakeCluster) learnLatencies() {
	for _, n := range c.nodes {
		c.pullAll(c.nodes, c.blobsOf(n, 1, 100))
	}
	time.Sleep(90 * time.Second) // idle connections close
	c.fakeRegistry.forget()
	c.fakeRegistry.sent.Store(0)
}

// wantOneCopy checks that the registry has sent some bytes about once. A download that resumes repeats what was in flight.
func (c *fakeCluster) wantOneCopy(bytes int) {
	c.t.Helper()
	if copies := float64(c.fakeRegistry.sent.Load()) / float64(bytes); copies > 1.01 {
		c.t.Errorf("the registry has sent %.2f copies", copies)
	}
}

// TestRolloutsTakeOneCopyDespiteLostPackets pulls images through all members, three layers at a time. In each rollout, one of them stalls.
func TestRolloutsTakeOneCopyDespiteLostPackets(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, seed := range tunetest.Seeds(t, 50, 1, 2) {
		inBubble(t, fmt.Sprint("seed=", seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 2))
			w := slowWorld()
			c, network := newLossyCluster(t, w, nil, 3+random.IntN(4), 1, seed)
			c.learnLatencies()
			sizes := []int{1 << 20, 300 << 10, 200 << 10, 150 << 10, 100 << 10, 10 << 10}
			network.set(func() { network.loss, network.lostSYNs = 0.05, 0.1 })
			total := 0
			for rollout := range 2 {
				var layers []cache.Ref
				for _, i := range random.Perm(len(sizes)) {
					layers = append(layers, w.blob(sizes[i], uint64(len(sizes)*rollout+i)))
					total += sizes[i]
				}
				var all sync.WaitGroup
				for _, n := range c.nodes {
					start := time.Duration(random.IntN(500)) * time.Millisecond
					all.Go(func() {
						time.Sleep(start)
						n.pullInTurns(t.Context(), w, layers)
					})
				}
				time.Sleep(time.Duration(random.IntN(1000)) * time.Millisecond)
				network.stall(c.nodes[random.IntN(len(c.nodes))])
				time.Sleep(time.Duration(random.IntN(2000)) * time.Millisecond)
				network.Heal()
				all.Wait()
				time.Sleep(time.Duration(3+random.IntN(90)) * time.Second)
			}
			c.wantOneCopy(total)
		})
	}
}

// pullInTurns pulls three layers at a time, as runtimes do.
func (n *node) pullInTurns(ctx context.Context, w *fakeRegistry, layers []cache.Ref) {
	var pulls sync.WaitGroup
	turns := make(chan struct{}, 3)
	for _, ref := range layers {
		turns <- struct{}{}
		pulls.Go(func() {
			if err := n.pull(ctx, w, ref); err != nil {
				n.t.Error(err)
			}
			<-turns
		})
	}
	pulls.Wait()
}
