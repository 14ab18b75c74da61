package outagesim

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/base/keyed"
	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/disktest"
	"github.com/tidepool-oci/tidepool/cluster"
	"github.com/tidepool-oci/tidepool/cluster/membership"
	member "github.com/tidepool-oci/tidepool/cmd/tidepool/server/node"
	"github.com/tidepool-oci/tidepool/proxy"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// site is a cluster as the outage checker runs it: real caches, routers, upstream clients and client handlers. Complete members would take
// many times as long for these weeks, even without gossip. So the members are told of each other, and their lists are copied after each change.
type site struct {
	t     *testing.T
	net   *origintest.Net
	setup setup

	mu            sync.Mutex
	servers       []*server // nil while one restarts
	dirs          []string
	states        map[int]membership.State // as all members see them
	version       uint64                   // of states
	changed       chan struct{}            // closed and replaced with each version
	lastDeparture time.Time
}

// setup is the configuration of a site.
type setup struct {
	members     int
	credentials bool
	disk        int64 // of each member
	prefetch    bool
	replicates  bool // in the background, which is too slow for months

	visibility *visibility // nil: the credentials make every repository private
}

type server struct {
	*site
	name       string
	cache      *cache.Cache
	registries *upstream.Registries
	router     *cluster.Router
	copies     *cluster.Copies
	traffic    cluster.Traffic
	isLeaving  atomic.Bool
	handler    *proxy.Handler
	peers      *http.Server
	lists      []any
	seen       *membership.View // site.mu guards it
	stop       context.CancelFunc
	work       sync.WaitGroup
}

const registry = "docker.io"

func newSite(t *testing.T, network *origintest.Net, s setup) *site {
	c := &site{t: t, net: network, setup: s, states: map[int]membership.State{}, changed: make(chan struct{})}
	for range s.members {
		c.add()
	}
	return c
}

func (c *site) close() {
	for i := range c.states {
		c.halt(i)
	}
}

// add starts a further member, with an empty disk.
func (c *site) add() {
	dir := c.t.TempDir()
	c.mu.Lock()
	c.dirs, c.servers = append(c.dirs, dir), append(c.servers, nil)
	c.mu.Unlock()
	c.start(len(c.dirs) - 1)
}

func (c *site) running() []*server {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(c.servers), func(s *server) bool { return s == nil })
}

func (c *site) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *site) start(i int) {
	s := &server{site: c, name: fmt.Sprint("m", i)}
	conf := upstream.Config{Name: registry, Endpoints: []string{"http://hub.test"}}
	if c.setup.credentials {
		conf.Credentials = []upstream.Credential{{Username: "site", Password: "secret"}}
	}
	var err error
	s.registries, err = upstream.New([]upstream.Config{conf}, upstream.Options{Dial: c.net.DialContext, ID: s.name})
	c.check(err)
	for _, other := range c.running() {
		s.registries.SetOffline("", other.registries.IsOffline(registry))
	}
	id, err := membership.Identify(s.name, [][]byte{[]byte("a secret of sixteen bytes and more")})
	c.check(err)
	remotes := &cluster.Remotes{Identity: id, Dial: c.net.DialContext, Traffic: &s.traffic, Zone: zoneOf(i)}
	s.router = &cluster.Router{View: s.view, Next: s.registries, Remotes: remotes}
	s.copies = &cluster.Copies{Router: s.router, Changed: c.nextChange}
	yes := func() bool { return true }
	o := cache.Options{
		Dir: c.dirs[i], Disk: c.setup.disk, Memory: 1 << 20, ScrubRate: -1, FS: disktest.Steady{CheckEvery: time.Hour}, Offline: s.registries.IsOffline,
		Private: func(string) bool { return c.setup.credentials }, KeepVanished: func() time.Duration { return 30 * day },
		InUse: &cache.InUseOptions{Complete: yes, Prefetch: func() bool { return c.setup.prefetch }, HasPulls: func(string) bool { return true }},
	}
	if v := c.setup.visibility; v != nil {
		o.Visibility, o.InUse.IsPrivate, o.InUse.HasNoUsers = v, v.isPrivate, func() bool { return false }
	}
	if c.setup.members > 1 {
		o.Keep, o.Owns, o.InUse.Peers = s.router.Keep, s.router.Owns, s
		o.Landed = s.copies.Landed
		o.Named = s.copies.Named
	}
	s.cache, err = cache.New(context.Background(), s.router, o)
	c.check(err)
	s.handler = &proxy.Handler{Store: s.cache, Names: proxy.Names{Default: registry, Upstreams: map[string]proxy.Upstream{registry: {}}}}
	s.copies.Store = s.cache
	s.peers = (&cluster.Peer{Store: s.cache, Identity: id, Receiver: &cluster.CopyReceiver{Store: s.cache, Leaving: s.isLeaving.Load}}).Server()
	line, err := c.net.Listen(s.name + ":5002")
	c.check(err)
	s.work.Go(func() { _ = s.peers.ServeTLS(line, "", "") }) // until it is closed
	var ctx context.Context
	ctx, s.stop = context.WithCancel(context.Background())
	records, failures := s.cache.InUse().Lists()
	s.lists = []any{s.cache.VanishedList(), s.cache.RefusalList(), records, failures}
	spread(ctx, s, s.cache.VanishedList())
	spread(ctx, s, s.cache.RefusalList())
	spread(ctx, s, records)
	spread(ctx, s, failures)
	c.mu.Lock()
	c.servers[i] = s
	c.mu.Unlock()
	c.setState(i, cluster.Ready)
	if c.setup.replicates {
		s.work.Go(func() { _ = s.copies.Run(ctx) })
	}
}

func zoneOf(i int) string { return fmt.Sprintf("zone%d/node%d", i%zoneCount, i) }

func (c *site) halt(i int) {
	c.mu.Lock()
	s := c.servers[i]
	c.servers[i] = nil
	c.mu.Unlock()
	s.stop()
	c.net.HangUp(s.name + ":5002")
	c.check(errors.Join(s.cache.Close(), s.peers.Close(), s.router.Remotes.Close(), s.registries.Close()))
	s.work.Wait()
}

func (c *site) restart(i int) {
	offline := c.running()[0].registries.IsOffline(registry)
	c.halt(i)
	c.start(i)
	c.running()[i].registries.SetOffline("", offline)
	time.Sleep(time.Minute) // the others find that it answers again
}

// spread gives a starting member the others' entries of a list, and from then on gives them its own.
func spread[E keyed.Entry[E]](ctx context.Context, s *server, own *keyed.List[E]) {
	theirs := func(do func(*keyed.List[E])) {
		for _, other := range s.others() {
			for _, list := range other.lists {
				if list, ok := list.(*keyed.List[E]); ok {
					do(list)
				}
			}
		}
	}
	theirs(func(list *keyed.List[E]) { _, _ = own.Merge(overWire(list.All())...) })
	s.work.Go(func() {
		for sent := uint64(0); system.Sleep(ctx, 200*time.Millisecond) == nil; {
			changed := own.Changed()
			entries, version := own.Since(sent)
			theirs(func(list *keyed.List[E]) { _, _ = list.Merge(overWire(entries)...) })
			sent = version.Change
			select {
			case <-changed:
			case <-ctx.Done():
			}
		}
	})
}

// overWire returns what another member reads of a value.
func overWire[T any](sent T) (read T) {
	text, err := json.Marshal(sent)
	if err = cmp.Or(err, json.Unmarshal(text, &read)); err != nil {
		panic(err)
	}
	return read
}

func (s *server) others() []*server {
	return slices.DeleteFunc(s.running(), func(other *server) bool { return other.name == s.name })
}

// view has all members, including one that restarts: the others would not notice that in time.
func (s *server) view() *membership.View {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.seen == nil || s.seen.Version != s.version {
		all := map[string]cluster.Member{}
		for i, state := range s.states {
			name := fmt.Sprint("m", i)
			all[name] = cluster.Member{Name: name, Addr: name + ":5002", State: state, Weight: 1, Zone: zoneOf(i)}
		}
		s.seen = &membership.View{Self: s.name, Ring: cluster.NewRing(slices.Collect(maps.Values(all))), Members: all, Version: s.version}
	}
	return s.seen
}

func (s *server) Survey(_ context.Context, q cache.InUseQuestion) (replies []cache.InUseReply, complete bool) {
	for _, other := range s.others() {
		replies = append(replies, overWire(other.cache.InUse().Answer(overWire(q))))
	}
	return replies, len(replies) == len(s.view().Members)-1
}

func (s *server) Fetch(ctx context.Context, o cache.InUseOrder) (cache.InUseProblem, error) {
	for _, other := range s.others() {
		if other.name == s.view().Ring.Owners(cluster.KeyOf(o.Part), 1)[0].Name {
			return overWire(other.cache.InUse().Fetch(ctx, overWire(o))), nil
		}
	}
	return cache.InUseProblem{}, errors.New("the owner is restarting")
}

func (s *server) IsNear(part content.Ref) bool { return member.IsNear(s.view(), part) }

func (c *site) holders(d content.Digest) (names []string) {
	for _, s := range c.running() {
		if s.cache.Holds(d) {
			names = append(names, s.name)
		}
	}
	return names
}

// report returns what tidepool status would show.
func (c *site) report() (all cache.InUseReport) {
	for _, s := range c.running() {
		own, ok := s.cache.InUse().Report(c.t.Context(), 0)
		if !ok {
			c.t.Fatalf("%s has no report", s.name)
		}
		all.Add(own)
	}
	return all
}

// request sends a client's request to a member.
func (s *server) request(client, agent, method, path string) *httptest.ResponseRecorder {
	ctx, cancel := context.WithTimeout(content.WithClient(s.t.Context(), client), 2*time.Minute)
	defer cancel()
	req, w := httptest.NewRequestWithContext(ctx, method, path, nil), httptest.NewRecorder()
	req.Header.Set("User-Agent", agent)
	s.handler.ServeHTTP(w, req)
	return w
}
