//go:debug tlsmlkem=0

package callersim

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache"
	_ "github.com/tidepool-oci/tidepool/cache/tunetest"
	"github.com/tidepool-oci/tidepool/cluster"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/shared"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/test/sim/agingtest"
	"github.com/tidepool-oci/tidepool/proxy"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// member is a real handler, cache, router, upstream client and list exchange. Instead of gossiping, it is given its view.
type member struct {
	*world
	name          string
	view          atomic.Pointer[cluster.View]
	copies        *cluster.Copies
	dir           string
	handler       *proxy.Handler
	lists         atomic.Pointer[shared.Lists] // nil while it is stopped
	isPartitioned atomic.Bool
	stop          func()
}

var errUnreachable = errors.New("the member is partitioned or stopped")

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (w *world) startCluster(size int) {
	all := map[string]cluster.Member{}
	for i := range size {
		name := fmt.Sprint("m", i)
		all[name] = cluster.Member{Name: name, Addr: name + ":5002", State: cluster.Ready, Weight: 1}
	}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		w.members = append(w.members, &member{world: w, dir: w.t.TempDir(), name: name})
	}
	w.announce(all, 1)
	for _, m := range w.members {
		m.start()
		w.t.Cleanup(func() { m.stop() })
	}
}

// announce gives every member a new view, as gossip would.
func (w *world) announce(all map[string]cluster.Member, version uint64) {
	ring := cluster.NewRing(slices.Collect(maps.Values(all)))
	for _, m := range w.members {
		m.view.Store(&cluster.View{Self: m.name, Ring: ring, Members: maps.Clone(all), Version: version})
	}
}

// leave hands the member's content over, and stops it permanently.
func (m *member) leave() {
	view := m.view.Load()
	all := maps.Clone(view.Members)
	self := all[m.name]
	self.State = cluster.Draining
	all[m.name] = self
	m.announce(all, view.Version+1)
	if _, isComplete := m.copies.HandOver(m.t.Context()); !isComplete {
		m.t.Errorf("%s gave up after %d failed transfers, want a complete handover", m.name, m.copies.Stats().Failed)
	}
	m.stop()
	delete(all, m.name)
	m.announce(all, view.Version+2)
}

func (w *world) running() []*member {
	return slices.DeleteFunc(slices.Clone(w.members), func(m *member) bool { return m.lists.Load() == nil })
}

func (m *member) start() {
	t := m.t
	conf := upstream.Config{Name: registry, Endpoints: []string{"http://" + originAddress}, Guests: accessFor}
	registries, err := upstream.New([]upstream.Config{conf}, upstream.Options{Dial: m.network.DialContext, ID: m.Self()})
	must(t, err)
	id, err := cluster.Identify(m.Self(), [][]byte{[]byte("a secret of sixteen bytes and more")})
	must(t, err)
	remotes := &cluster.Remotes{Identity: id, Dial: m.dial}
	router := &cluster.Router{View: m.view.Load, Next: registries, Remotes: remotes, Alone: func(string) bool { return true }}
	store, err := cache.New(context.Background(), router, cache.Options{
		Dir: m.dir, Disk: 64 << 20, Memory: 64 << 10, ScrubRate: -1, FS: agingtest.SteadyDisk{}, Keep: router.Keep, Owns: router.Owns,
		Now:           func() time.Time { return time.Now().Add(time.Duration(m.skipped.Load())) },
		Private:       func(string) bool { return true },
		Callers:       func(string) time.Duration { return accessFor },
		CallersIfDown: func(string) time.Duration { return accessIfDown },
	})
	must(t, err)
	names := proxy.Names{Default: registry, Upstreams: map[string]proxy.Upstream{registry: {Callers: true, CallersIfDown: true}}}
	m.handler = &proxy.Handler{Store: store, Names: names, ID: m.Self()}
	lists := shared.NewLists(context.Background(), m, zap.NewNop())
	shared.ShareAs(lists, store.PermissionList(), "permissions")
	m.lists.Store(lists)
	listener, err := m.network.Listen(m.Self() + ":5002")
	must(t, err)
	m.copies = &cluster.Copies{Router: router, Store: store}
	peers := (&cluster.Peer{Store: store, Identity: id, Taker: &cluster.CopyReceiver{Store: store}}).Server()
	go func() { _ = peers.ServeTLS(listener, "", "") }() // it runs until it is closed
	m.stop = func() {
		if m.lists.Swap(nil) != nil {
			lists.Close()
			m.network.HangUp(m.Self() + ":5002")
			must(t, errors.Join(store.Close(), peers.Close(), remotes.Close(), registries.Close()))
		}
	}
}

// hangUp ends the connections between members, so that none crosses a new partition.
func (w *world) hangUp() {
	for conn := range w.conns.Range {
		_ = conn.(net.Conn).Close() // it may be closed already
	}
}

// reach returns the lists of another member, or nil if it cannot be reached.
func (m *member) reach(name string) *shared.Lists {
	for _, other := range m.members {
		if other.Self() == name && other.isPartitioned.Load() == m.isPartitioned.Load() {
			return other.lists.Load()
		}
	}
	return nil
}

func (m *member) dial(ctx context.Context, network, address string) (net.Conn, error) {
	if m.reach(strings.TrimSuffix(address, ":5002")) == nil {
		return nil, errUnreachable
	}
	conn, err := m.network.DialContext(ctx, network, address)
	if err == nil {
		m.conns.Store(conn, true)
	}
	return conn, err
}

func (m *member) Self() string             { return m.name }
func (m *member) Changed() <-chan struct{} { return nil }

func (m *member) Others() []string {
	return slices.DeleteFunc(slices.Collect(maps.Keys(m.view.Load().Members)), func(name string) bool { return name == m.Self() })
}

func (m *member) Each(ctx context.Context, _ time.Duration, ask func(context.Context, string) error) (silent []string) {
	return slices.DeleteFunc(m.Others(), func(name string) bool { return ask(ctx, name) == nil })
}

func (m *member) Ask(ctx context.Context, name, route string, question, answer any) error {
	lists := m.reach(name)
	if lists == nil {
		return errUnreachable
	}
	body, err := json.Marshal(question)
	if err != nil {
		return err
	}
	req := httptest.NewRequestWithContext(ctx, http.MethodPost, route, bytes.NewReader(body))
	req.SetPathValue("name", path.Base(route))
	res := httptest.NewRecorder()
	lists.ServeHTTP(res, req)
	if sent := string(body) + res.Body.String(); strings.Contains(sent, password) || strings.Contains(sent, "user-") {
		m.t.Errorf("members exchanged credentials, want only hashes: %s", sent)
	}
	return json.Unmarshal(res.Body.Bytes(), answer)
}
