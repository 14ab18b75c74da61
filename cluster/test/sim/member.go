package sim

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/disktest"
	"github.com/tidepool-oci/tidepool/cache/test/networktest"
	"github.com/tidepool-oci/tidepool/cluster"
	"github.com/tidepool-oci/tidepool/cluster/membership"
)

// member is a place in the cluster: a name, a host and a directory, which outlive the processes that run there.
type member struct {
	name, zone string
	at         netip.Addr
	number     int
	dir        string // of the store
	starts     int
	lie        atomic.Uint32 // how it answers others: see lies
	skew       atomic.Int64  // of its wall clock, in nanoseconds
	dark       bool          // its host has no power
	retired    bool          // it will not be started again
	disk       diskFaults

	run *running // nil: nobody runs there
}

func (m *member) host() string { return m.at.String() }

func (m *member) addr() string { return netip.AddrPortFrom(m.at, peerPort).String() }

const (
	peerPort   = 5002
	gossipPort = 7946
)

// travel is how long bytes take from one host to another: that of a rack or two.
const travel = 300 * time.Microsecond

// running is a member's process.
type running struct {
	member  *member
	state   atomic.Uint32 // a membership.State
	ctx     context.Context
	store   *cache.Cache
	router  *cluster.Router
	copies  *cluster.Copies
	traffic cluster.Traffic
	server  *http.Server
	served  chan struct{}
	up      *uplink
	line    *networktest.Listener
	alive   context.Context // ends when it is about to end, by a crash or in good order
	die     context.CancelFunc
	told    *told                              // who is there, where the simulation tells
	gossip  atomic.Pointer[membership.Members] // the others send requests while it joins
	stop    context.CancelFunc                 // of what runs in the background
	work    sync.WaitGroup

	claims    *cluster.Claims // nil: clients push nothing
	clients   http.Handler
	serves    atomic.Bool   // clients may ask it
	ready     chan struct{} // closed when a rollout may continue
	answering atomic.Int64  // requests of clients
	greetings atomic.Int64  // exchanges of rosters that other members have begun
}

// changes is closed when what it knows of the others changes.
func (r *running) changes() <-chan struct{} {
	if gossip := r.gossip.Load(); gossip != nil {
		return gossip.Changed()
	}
	return r.told.changes()
}

// view is what it knows of the others.
func (r *running) view() *membership.View {
	if gossip := r.gossip.Load(); gossip != nil {
		return gossip.View()
	}
	return r.told.view.Load()
}

var secret = [][]byte{[]byte("a secret of sixteen bytes and more")}

// start starts a member's process. All that a member of the product is made of is made here, as cmd/tidepool does.
func (s *Sim) start(m *member) error {
	m.starts++
	if m.dir == "" {
		m.dir = filepath.Join(s.dir, fmt.Sprintf("m%d-%d", m.number, m.starts))
	}
	r := &running{member: m, ctx: s.ctx, served: make(chan struct{}), ready: make(chan struct{})}
	r.alive, r.die = context.WithCancel(s.ctx)
	id, err := membership.Identify(m.name, secret)
	if err != nil {
		return err
	}
	log := s.log.Named(m.name)
	r.up = &uplink{hub: s.hub, host: m.host(), dead: r.alive.Done()}
	r.router = &cluster.Router{
		View: r.view, Next: r.up, Log: log, Replicas: s.replicas,
		Remotes: &cluster.Remotes{Identity: id, Traffic: &r.traffic, Dial: s.dialerOf(r)},
	}
	r.copies = &cluster.Copies{Router: r.router, Changed: r.changes, Log: log}
	options := cache.Options{
		Dir: m.dir, Disk: 1 << 30, Memory: 1 << 20, ScrubRate: -1, Absence: -1, FS: disktest.Steady{}, Log: log,
		Keep: r.router.Keep, ReportCorrupt: r.router.ReportCorrupt, Owns: r.router.Owns, Landed: r.copies.Landed, Named: r.copies.Named,
		Aging: func(content.Ref) cache.Aging { return cache.Aging{Fresh: fresh, Stale: cache.Forever} },
		Now:   func() time.Time { return time.Now().Add(time.Duration(m.skew.Load())) },
	}
	if s.pushCopies > 0 {
		s.takePushes(r, &options)
	}
	if r.store, err = cache.New(s.ctx, r.router, options); err != nil {
		return err
	}
	r.copies.Store = r.store
	receiver := &cluster.CopyReceiver{Store: r.store, Log: log}
	peer := &cluster.Peer{Store: r.store, Identity: id, Traffic: &r.traffic, Receiver: receiver, Log: log}
	if s.pushCopies > 0 {
		s.serveClients(r, peer)
	}
	r.server = peer.Server()
	r.server.Handler = r.countingGreetings(&corruptPeer{m, r.server.Handler})
	if r.line, err = s.net.Listen(m.addr()); err != nil {
		return err
	}
	go func() {
		defer close(r.served)
		_ = r.server.ServeTLS(r.line, "", "") // it ends when it is closed
	}()
	s.runs(m, r)
	if err := s.enter(r, log); err != nil {
		return err
	}
	ctx, stop := context.WithCancel(s.ctx)
	r.stop = stop
	r.work.Go(func() { _ = r.copies.Run(ctx) }) // it ends with ctx
	if r.claims != nil {
		r.claims.Open(ctx, r.store)
		r.work.Go(r.claims.Run)
		r.work.Go(func() { r.awaitReplicas(ctx) })
	}
	r.serves.Store(true)
	return nil
}

// dialerOf returns what makes the connections of a process. The remains of one that has ended make none.
func (s *Sim) dialerOf(r *running) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, _, addr string) (net.Conn, error) {
		c, err := s.net.Dial(ctx, r.member.host(), addr)
		if err == nil && r.alive.Err() != nil {
			return nil, errors.Join(net.ErrClosed, c.Close())
		}
		return c, err
	}
}

// fresh is how long a tag is not asked for again.
const fresh = time.Minute

// enter has a member that has just started be known to the others.
func (s *Sim) enter(r *running, log *zap.Logger) error {
	if !s.o.Gossip {
		r.told = &told{changed: make(chan struct{})}
		s.tell(r)
		for !r.store.Stats().Scanned {
			time.Sleep(10 * time.Millisecond)
		}
		r.state.Store(uint32(cluster.Ready))
		s.tell(nil)
		return nil
	}
	transport, err := s.air.Listen(netip.AddrPortFrom(r.member.at, gossipPort))
	if err != nil {
		return err
	}
	o := membership.Options{
		Name: r.member.name, Secrets: secret, Bind: netip.AddrPortFrom(r.member.at, gossipPort).String(),
		Join: s.seeds(), PeerAddr: r.member.addr(), Zone: r.member.zone,
		Transport: transport, Log: log,
	}
	gossip, err := membership.Join(s.ctx, o)
	if err != nil {
		return err
	}
	r.gossip.Store(gossip)
	for !r.store.Stats().Scanned {
		time.Sleep(10 * time.Millisecond)
	}
	r.state.Store(uint32(cluster.Ready))
	gossip.SetState(cluster.Ready)
	return nil
}

// seeds returns the addresses that members join.
func (s *Sim) seeds() (hosts []string) {
	for _, m := range s.members {
		if !m.retired && len(hosts) < 2 {
			hosts = append(hosts, m.host())
		}
	}
	return hosts
}

// crash ends a member's process at once: what was in its memory is lost, and what its files held at this moment is what
// the next process finds. dark: its host went with it, so that its lines do not even break.
func (s *Sim) crash(m *member, dark bool) error {
	r := m.run
	s.settle() // nobody is in the middle of a write to a file: the copy is of one moment
	after := filepath.Join(s.dir, fmt.Sprintf("m%d-%d", m.number, m.starts+1))
	if err := os.CopyFS(after, os.DirFS(m.dir)); err != nil {
		return err
	}
	r.die()
	m.disk.thaw()
	_ = r.line.Close() // it does not fail. What is left of the process would acknowledge pushes that the copy does not have
	m.dark = dark
	if dark {
		s.net.Power(m.host(), false)
		if s.o.Gossip {
			s.cutAir()
		}
	}
	before := m.dir
	m.dir = after
	s.runs(m, nil)
	if !dark {
		s.net.HangUp(m.host())
	}
	s.tell(nil)
	s.after.Go(func() { // what is left of it in this process is of no consequence
		err := r.end()
		if err = errors.Join(err, os.RemoveAll(before)); err != nil {
			s.fail("the remains of %s: %v", m.name, err)
		}
	})
	return nil
}

// end takes a process down that has no more to say.
func (r *running) end() error {
	r.stop()
	r.work.Wait()
	r.awaitClients()
	var err error
	if gossip := r.gossip.Load(); gossip != nil {
		err = gossip.Close()
	}
	err = errors.Join(err, r.server.Close(), r.line.Close(), r.router.Remotes.Close(), r.store.Close())
	<-r.served
	return err
}

// leave ends a member's process in good order: it drains, so that the others ask it for nothing new, and goes once
// what it had begun is over.
func (s *Sim) leave(m *member) error {
	r := m.run
	r.serves.Store(false)
	r.state.Store(uint32(membership.Draining))
	if gossip := r.gossip.Load(); gossip != nil {
		gossip.SetState(membership.Draining)
	}
	s.tell(r)
	if r.claims == nil {
		time.Sleep(drainTime / 2)
	}
	hurry, done := context.WithTimeout(s.ctx, map[bool]time.Duration{true: drainTime / 2, false: handOverTime}[r.claims == nil])
	defer done()
	r.copies.HandOver(hurry)
	r.awaitClients()
	s.runs(m, nil)
	s.tell(nil)
	if gossip := r.gossip.Load(); gossip != nil {
		if err := gossip.Leave(s.ctx); err != nil {
			s.logf("%s: %v", m.name, err)
		}
	}
	ctx, cancel := context.WithTimeout(s.ctx, drainTime)
	defer cancel()
	_ = r.server.Shutdown(ctx) // what is not over by then is broken off, as it is by a process that ends
	r.die()
	err := r.end()
	s.net.HangUp(m.host())
	return err
}

// stop ends a member's process without a word to the others: for a while its listener answers that it is closing.
func (s *Sim) stop(m *member) error {
	r := m.run
	s.runs(m, nil)
	r.die()
	err := r.store.Close()
	s.tell(nil)
	time.Sleep(drainTime / 2)
	err = errors.Join(err, r.end())
	s.net.HangUp(m.host())
	return err
}

// drainTime is how long a member that leaves stays reachable.
const drainTime = 10 * time.Second

// handOverTime is how long it may take to hand over pushed images: the default of --drain.
const handOverTime = 30 * time.Second
