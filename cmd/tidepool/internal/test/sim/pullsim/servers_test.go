package pullsim

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	_ "github.com/tidepool-oci/tidepool/cache/tunetest"
	"github.com/tidepool-oci/tidepool/cluster"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/test/sim/agingtest"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/test/sim/habits"
	"github.com/tidepool-oci/tidepool/proxy"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

const (
	registry  = "docker.io"
	layerSize = 8 << 10
	diskSize  = 384 << 10 // about 20 images, so that disks are full for most of a run
)

// server is a real cache, router, upstream client and handler, with the default settings.
type server struct {
	registries *upstream.Registries
	handler    *proxy.Handler
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// site is where servers run: a network, and the way from there to their upstream.
type site struct {
	network *origintest.Net
	uplink  upstream.Options
}

// startTopology starts a single server, a cluster or a chain in front of a registry on the Internet. central is nil unless it is a chain.
func startTopology(t *testing.T, topology string, network *origintest.Net, internet habits.Memory,
	conf upstream.Config) (servers []*server, central *server) {
	at := site{network, upstream.Options{Dial: internet.Dial, Resolver: internet.Resolver()}}
	conf.Name = registry
	conf.CAFile = internet.CAFile
	switch topology {
	case "cluster":
		return startCluster(t, at, "member", 3, conf), nil
	case "chain":
		central = startCluster(t, at, "central", 1, conf)[0]
		at.uplink = upstream.Options{Dial: network.DialContext}
		conf = upstream.Config{Name: registry, Endpoints: []string{"http://central0"}}
	}
	return startCluster(t, at, "member", 1, conf), central
}

var topologies = []string{"single", "cluster", "chain"}

// startCluster starts the servers NAME0, NAME1 and so on. Instead of gossiping, they have a fixed view and hear of limits directly.
func startCluster(t *testing.T, at site, name string, size int, conf upstream.Config) (all []*server) {
	members := map[string]cluster.Member{}
	for i := range size {
		name := fmt.Sprint(name, i)
		members[name] = cluster.Member{Name: name, Addr: name + ":5002", State: cluster.Ready, Weight: 1}
	}
	ring := cluster.NewRing(slices.Collect(maps.Values(members)))
	for _, name := range slices.Sorted(maps.Keys(members)) {
		all = append(all, startServer(t, at, &cluster.View{Self: name, Ring: ring, Members: members, Version: 1}, conf))
	}
	for i, s := range all {
		if others := slices.Concat(all[:i], all[i+1:]); len(others) > 0 {
			s.reportTo(t, others)
		}
	}
	return all
}

func startServer(t *testing.T, at site, view *cluster.View, conf upstream.Config) *server {
	network := at.network
	at.uplink.ID = view.Self
	registries, err := upstream.New([]upstream.Config{conf}, at.uplink)
	must(t, err)
	id, err := cluster.Identify(view.Self, [][]byte{[]byte("a secret of sixteen bytes and more")})
	must(t, err)
	remotes := &cluster.Remotes{Identity: id, Dial: network.DialContext}
	router := &cluster.Router{View: func() *cluster.View { return view }, Next: registries, Remotes: remotes}
	options := cache.Options{
		Dir: t.TempDir(), Disk: diskSize, Memory: 64 << 10, ScrubRate: -1, FS: agingtest.SteadyDisk{}, LimitsPulls: registries.LimitsPulls,
		Private: func(string) bool { return len(conf.Credentials) > 0 },
		InUse: &cache.InUseOptions{
			Complete: func() bool { return true }, Prefetch: func() bool { return false }, HasPulls: func(string) bool { return true },
		},
	}
	if len(view.Members) > 1 {
		options.Keep = router.Keep
		options.Owns = router.Owns
		options.InUse = nil // it needs shared lists, which the outage checker covers
	}
	store, err := cache.New(context.Background(), router, options)
	must(t, err)
	names := proxy.Names{Default: registry, Upstreams: map[string]proxy.Upstream{registry: {}}}
	handler := &proxy.Handler{Store: store, Names: names, ID: view.Self, Hold: 10 * time.Second}

	forMembers, err := network.Listen(view.Self + ":5002")
	must(t, err)
	forSites, err := network.Listen(view.Self + ":80")
	must(t, err)
	peers := (&cluster.Peer{Store: store, Identity: id}).Server()
	front := &http.Server{Handler: handler}
	go func() { _ = peers.ServeTLS(forMembers, "", "") }() // both run until they are closed
	go func() { _ = front.Serve(forSites) }()
	t.Cleanup(func() {
		network.HangUp(view.Self + ":5002")
		must(t, errors.Join(store.Close(), peers.Close(), front.Close(), remotes.Close(), registries.Close()))
	})
	return &server{registries, handler}
}

// reportTo tells other members about limits and who has spent them, until the test ends.
func (s *server) reportTo(t *testing.T, others []*server) {
	tell := func(hear func(*upstream.Registries, []byte) error, message []byte) {
		for _, other := range others {
			if err := hear(other.registries, message); err != nil {
				t.Error(err)
			}
		}
	}
	go s.registries.TellLimits(t.Context(), func(_ string, message []byte) { tell((*upstream.Registries).HearLimit, message) })
	go func() {
		for t.Context().Err() == nil {
			news, changed := s.registries.Spending(time.Now().Add(-time.Second))
			if news != nil {
				tell((*upstream.Registries).HearSpending, news)
			}
			select {
			case <-changed:
			case <-t.Context().Done():
			}
		}
	}()
}

func (s *server) request(ctx context.Context, c client, method, path string, ranges ...string) *httptest.ResponseRecorder {
	req := httptest.NewRequestWithContext(content.WithClient(ctx, c.address), method, path, nil)
	req.RemoteAddr = c.address + ":40000"
	req.Header.Set("User-Agent", c.agent)
	for _, span := range ranges {
		req.Header.Add("Range", span)
	}
	w := httptest.NewRecorder()
	s.handler.ServeHTTP(w, req)
	return w
}
