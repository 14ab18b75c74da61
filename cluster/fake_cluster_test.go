package cluster

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cluster/membership"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// node is one member with its own store.
type node struct {
	Member
	t       *testing.T
	dir     string // of its store
	store   *cache.Cache
	router  *Router
	copies  *Copies
	traffic Traffic
	server  *http.Server
	peer    *Peer
	serving atomic.Pointer[http.Handler] // peer, unless a test has replaced it
	net     *origintest.Net
	who     *membership.Identity
	view    atomic.Pointer[membership.View]
	news    atomic.Pointer[chan struct{}] // closed at the next change of the view
	end     context.CancelFunc            // stops the background goroutines
	ran     sync.WaitGroup
}

// fakeCluster is a cluster in one process without gossip. The test sets the views.
type fakeCluster struct {
	t            *testing.T
	net          *origintest.Net
	fakeRegistry *fakeRegistry
	nodes        []*node
	secrets      [][]byte
	copies       int    // of each object
	guard        *guard // optional; requires client logins
	disk         int64  // budget of the next members; 0: 1 GiB

	registries cache.Source         // of the next members, in place of fakeRegistry; optional
	options    func(*cache.Options) // changes those of the next members; optional
}

func newCluster(t *testing.T, w *fakeRegistry, n int) *fakeCluster { return newClusterOf(t, w, n, 1) }

func newClusterOf(t *testing.T, w *fakeRegistry, n, copies int) *fakeCluster {
	c := &fakeCluster{t: t, net: new(origintest.Net), fakeRegistry: w, secrets: [][]byte{[]byte("a secret of sixteen bytes and more")}, copies: copies}
	for range n {
		c.add()
	}
	c.agree()
	return c
}

// newFullCluster returns n members that have all of a small corpus.
func newFullCluster(t *testing.T, w *fakeRegistry, n int) (*fakeCluster, []cache.Ref) {
	refs := w.corpus(10, 3, 100<<10)
	c := newCluster(t, w, n)
	for _, ref := range refs { // at the owners, so that there are no copies
		c.pullAll([]*node{c.owner(ref, 0)}, []cache.Ref{ref})
	}
	time.Sleep(time.Minute)
	w.forget()
	return c, refs
}

func (c *fakeCluster) add() *node {
	c.t.Helper()
	n := &node{t: c.t, net: c.net, Name: fmt.Sprintf("m%d", len(c.nodes)), Addr: fmt.Sprintf("10.0.0.%d:7947", len(c.nodes)+1), Weight: 1, State: Ready}
	id, err := membership.Identify(n.Name, c.secrets)
	if err != nil {
		c.t.Fatal(err)
	}
	n.who = id
	n.news.Store(new(make(chan struct{})))
	n.router = &Router{View: n.view.Load, Remotes: &Remotes{Identity: id, Dial: c.net.DialContext, Traffic: &n.traffic},
		Next: c.fakeRegistry, Replicas: c.copies,
		Sharing: &Sharing{View: n.view.Load, Traffic: &n.traffic}}
	if c.registries != nil {
		n.router.Next = c.registries
	}
	var callers func(string) time.Duration
	if c.guard != nil {
		n.router.Next, n.router.Alone = c.guard, func(string) bool { return true }
		callers = func(string) time.Duration { return 10 * time.Minute }
	}
	n.copies = &Copies{Router: n.router, Changed: func() <-chan struct{} { return *n.news.Load() }}
	n.dir = c.t.TempDir()
	options := cache.Options{
		Dir: n.dir, Disk: cmp.Or(c.disk, 1<<30), ScrubRate: -1, Absence: -1,
		Keep: n.router.Keep, ReportCorrupt: n.router.ReportCorrupt, Owns: n.router.Owns, Landed: n.copies.Landed, Named: n.copies.Named, Callers: callers,
	}
	if c.options != nil {
		c.options(&options)
	}
	n.store, err = cache.New(c.t.Context(), n.router, options)
	if err != nil {
		c.t.Fatal(err)
	}
	n.copies.Store, n.router.Sharing.Store = n.store, n.store
	n.peer = &Peer{Store: n.store, Identity: id, Traffic: &n.traffic, Receiver: &CopyReceiver{Store: n.store}, Sharing: n.router.Sharing}
	n.setHandler(n.peer)
	n.server = n.peer.Server()
	n.server.Handler = n
	line, err := c.net.Listen(n.Addr)
	if err != nil {
		c.t.Fatal(err)
	}
	go func() { _ = n.server.ServeTLS(line, "", "") }()
	var ctx context.Context
	ctx, n.end = context.WithCancel(c.t.Context())
	n.ran.Go(func() { _ = n.copies.Run(ctx) })
	c.t.Cleanup(n.close)
	c.nodes = append(c.nodes, n)
	return n
}

func (n *node) handler() http.Handler { return *n.serving.Load() }

// setHandler changes how the member answers others. Unlike an assignment to its server, it is safe once requests have arrived.
func (n *node) setHandler(h http.Handler) { n.serving.Store(&h) }

func (n *node) ServeHTTP(w http.ResponseWriter, r *http.Request) { n.handler().ServeHTTP(w, r) }

// stop closes the server that other members ask.
func (n *node) stop() {
	n.net.HangUp(n.Addr)
	_ = n.server.Close()
}

func (n *node) close() {
	n.end()
	n.ran.Wait()
	n.stop()
	_ = n.router.Sharing.Close()
	_ = n.router.Remotes.Close()
	if err := n.store.Close(); err != nil {
		n.t.Error(err)
	}
}

// owner returns the i-th owner of an object on the first member's ring.
func (c *fakeCluster) owner(ref cache.Ref, i int) *node {
	m := c.nodes[0].view.Load().Ring.Owners(KeyOf(ref), i+1)[i]
	return c.nodes[slices.IndexFunc(c.nodes, func(n *node) bool { return n.Name == m.Name })]
}

// agree gives all members a view of all.
func (c *fakeCluster) agree() {
	all := map[string]Member{}
	for _, n := range c.nodes {
		all[n.Name] = n.Member
	}
	for _, n := range c.nodes {
		n.sees(all)
	}
}

func (n *node) sees(all map[string]Member) {
	n.view.Store(&membership.View{Self: n.Name, Ring: NewRing(slices.Collect(maps.Values(all))), Members: all})
	close(*n.news.Swap(new(make(chan struct{}))))
}

// part removes members from the views of the others.
func (c *fakeCluster) part(gone ...*node) {
	all := map[string]Member{}
	for _, n := range c.nodes {
		if !slices.Contains(gone, n) {
			all[n.Name] = n.Member
		}
	}
	for _, n := range c.nodes {
		if !slices.Contains(gone, n) {
			n.sees(all)
		}
	}
}

// kill stops a member as in a crash and removes it from the views.
func (c *fakeCluster) kill(n *node) {
	n.end()
	n.stop()
	c.part(n)
}

// without returns all nodes except those in gone.
func (c *fakeCluster) without(gone ...*node) []*node {
	return slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return slices.Contains(gone, n) })
}

var pullBuffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

// pull reads an object through a member and compares it.
func (n *node) pull(ctx context.Context, w *fakeRegistry, ref cache.Ref) error {
	b, err := n.store.Open(ctx, ref, cache.Whole)
	if err != nil {
		return fmt.Errorf("%s: %s: %w", n.Name, ref, err)
	}
	defer b.Close()
	got := pullBuffers.Get().(*bytes.Buffer)
	defer pullBuffers.Put(got)
	got.Reset()
	if err := b.SendRange(ctx, got, 0, -1); err != nil {
		return fmt.Errorf("%s: %s: %w", n.Name, ref, err)
	}
	w.mu.Lock()
	d := ref.Digest
	if ref.Tag != "" {
		d = w.tags[ref.Repo+":"+ref.Tag]
	}
	if ref.Kind == cache.KindReferrers {
		d = w.lists[ref.Digest]
	}
	want := w.blobs[d]
	w.mu.Unlock()
	if !bytes.Equal(got.Bytes(), want) {
		return fmt.Errorf("%s: %s: %d other bytes", n.Name, ref, got.Len())
	}
	return nil
}

// pullAll pulls all refs through each of the nodes.
func (c *fakeCluster) pullAll(nodes []*node, refs []cache.Ref) {
	c.t.Helper()
	var all sync.WaitGroup
	errs := make(chan error, len(nodes)*len(refs))
	for _, n := range nodes {
		for _, i := range rand.New(rand.NewPCG(1, uint64(len(n.Name)))).Perm(len(refs)) {
			all.Go(func() { errs <- n.pull(c.t.Context(), c.fakeRegistry, refs[i]) })
		}
	}
	all.Wait()
	close(errs)
	for err := range errs {
		if err != nil {
			c.t.Error(err)
		}
	}
}

func inBubble(t *testing.T, name string, test func(t *testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
}
