package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cluster/membership"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// rollout pulls a blob through all nodes at the same time. It returns the errors, and how long the last one took.
func (c *fakeCluster) rollout(nodes []*node, ref cache.Ref) (errs map[string]error, took time.Duration) {
	began := time.Now()
	errs = map[string]error{}
	var mu sync.Mutex
	var all sync.WaitGroup
	for _, n := range nodes {
		all.Go(func() {
			err := n.pull(c.t.Context(), c.fakeRegistry, ref)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				errs[n.Name] = err
			}
			took = max(took, time.Since(began))
		})
	}
	all.Wait()
	return errs, took
}

// busiest returns how many bytes the member has sent that has sent most.
func (c *fakeCluster) busiest() (most uint64) {
	for _, n := range c.nodes {
		most = max(most, n.traffic.Sent.Load())
	}
	return most
}

// sharedBlob is the size of the blobs here. The registry sends it in paceTime.
const (
	sharedBlob = 4 << 20
	paceTime   = 64 * 100 * time.Millisecond
)

func slowWorld() *fakeRegistry {
	w := newRegistry()
	w.slow, w.pace = 100*time.Millisecond, 100*time.Millisecond
	return w
}

func TestMembersShareNewBlob(t *testing.T) {
	testenv.Slow(t)
	for _, n := range []int{2, 12, 60} {
		if n > 12 && !long {
			continue
		}
		inBubble(t, fmt.Sprint(n), func(t *testing.T) {
			w := slowWorld()
			ref := w.blob(sharedBlob, 1)
			c := newCluster(t, w, n)
			errs, took := c.rollout(c.nodes, ref)
			if len(errs) > 0 || took > paceTime*11/10 {
				t.Errorf("it took %v, the registry %v: %v", took, paceTime, errs)
			}
			if n, what := most(w.gets); n != 1 {
				t.Errorf("%s was fetched %d times", what, n)
			}
			if times := float64(c.busiest()) / sharedBlob; times > 1.2 {
				t.Errorf("a member sent the blob %.2f times", times)
			}
			time.Sleep(time.Minute)
			for _, n := range c.nodes {
				if l := n.router.Sharing.Receiving(); len(l) > 0 {
					t.Errorf("%s still has lists: %v", n.Name, l)
				}
			}
		})
	}
}

func TestSmallLayersAreRelayedFromOneBlockPerStripe(t *testing.T) {
	testenv.Slow(t)
	inBubble(t, "", func(t *testing.T) {
		w := slowWorld()
		c := newCluster(t, w, 6)
		for _, size := range []int{minShared - 1, minShared, minShared + 1, 300 << 10} {
			ref := w.blob(size, uint64(size))
			owner := c.owner(ref, 0)
			before := owner.traffic.Sent.Load()
			if errs, _ := c.rollout(c.nodes, ref); len(errs) > 0 {
				t.Error(errs)
			}
			if copies := float64(owner.traffic.Sent.Load()-before) / float64(size); (copies < 1.1) != (size >= minShared) {
				t.Errorf("the owner has sent %.2f copies of %d bytes", copies, size)
			}
		}
	})
}

// TestLateMembers checks that members which begin later get what others still have.
func TestLateMembers(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	inBubble(t, "", func(t *testing.T) {
		w := slowWorld()
		ref := w.blob(sharedBlob, 1)
		c := newCluster(t, w, 12)
		var early sync.WaitGroup
		early.Go(func() {
			if errs, _ := c.rollout(c.nodes[:6], ref); len(errs) > 0 {
				t.Error(errs)
			}
		})
		time.Sleep(paceTime / 2)
		errs, took := c.rollout(c.nodes[6:], ref)
		if len(errs) > 0 || took > paceTime*6/10 {
			t.Errorf("it took %v: %v", took, errs)
		}
		early.Wait()
		if n, _ := most(w.gets); n != 1 || float64(c.busiest()) > 1.7*sharedBlob {
			t.Errorf("%d requests to the registry, and a member sent %d bytes", n, c.busiest())
		}
	})
}

// TestFlippingMember checks that wrong bytes of one member cost no pull, and that nobody else is blamed.
func TestFlippingMember(t *testing.T) {
	testenv.Slow(t)
	inBubble(t, "", func(t *testing.T) {
		w := slowWorld()
		ref := w.blob(sharedBlob, 1)
		c := newCluster(t, w, 12)
		bad := c.without(c.owner(ref, 0))[3]
		bad.setHandler(flippingBlocks{bad.handler()})
		errs, took := c.rollout(c.nodes, ref)
		if len(errs) > 0 || took > paceTime*15/10 {
			t.Errorf("it took %v: %v", took, errs)
		}
		blamed := 0
		for _, n := range c.nodes {
			for _, m := range c.nodes {
				if !n.router.Remotes.clientOf(m.Member).Health.SentCorrupt(ref.Digest, time.Now()) {
					continue
				}
				blamed++
				if m != bad {
					t.Errorf("%s blames %s, not %s", n.Name, m.Name, bad.Name)
				}
			}
		}
		if blamed == 0 {
			t.Error("nobody has noticed wrong bytes")
		}
	})
}

// flippingBlocks flips a bit in each block that a member passes on.
type flippingBlocks struct{ http.Handler }

func (f flippingBlocks) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == blocksPath {
		w = &flippingAll{w}
	}
	f.Handler.ServeHTTP(w, r)
}

type flippingAll struct{ http.ResponseWriter }

func (f *flippingAll) Unwrap() http.ResponseWriter { return f.ResponseWriter }

func (f *flippingAll) Write(p []byte) (int, error) {
	if len(p) > 2*blockHeader {
		p = bytes.Clone(p)
		p[len(p)-1] ^= 1
	}
	return f.ResponseWriter.Write(p)
}

// TestWrongRegistry checks that no member is blamed for what the registry sent, and that the next pulls share the second
// try.
func TestWrongRegistry(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	inBubble(t, "", func(t *testing.T) {
		w := slowWorld()
		ref := w.blob(sharedBlob, 1)
		w.wrong = 1
		c := newCluster(t, w, 12)
		errs, _ := c.rollout(c.nodes, ref)
		for name, err := range errs {
			if !errors.Is(err, cache.ErrCorrupt) && !errors.Is(err, cache.ErrUnavailable) {
				t.Errorf("%s: %v", name, err)
			}
		}
		if len(errs) == 0 {
			t.Error("wrong bytes reached clients")
		}
		if errs, took := c.rollout(c.nodes, ref); len(errs) > 0 || took > paceTime*12/10 {
			t.Errorf("the second time took %v: %v", took, errs)
		}
		if n, _ := most(w.gets); n != 2 {
			t.Errorf("the registry got %d requests", n)
		}
		for _, n := range c.nodes {
			for _, m := range c.nodes {
				if n.router.Remotes.clientOf(m.Member).Health.SentCorrupt(ref.Digest, time.Now()) {
					t.Errorf("%s blames %s", n.Name, m.Name)
				}
			}
		}
	})
}

// TestDyingReceivers checks that members which end in the middle cost the others little.
func TestDyingReceivers(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	t.Parallel()
	for _, x := range []struct {
		name  string
		dying func(c *fakeCluster, ref cache.Ref) []*node
		most  time.Duration
	}{
		{"three of twenty", func(c *fakeCluster, ref cache.Ref) []*node { return c.without(c.owner(ref, 0))[2:5] }, paceTime * 15 / 10},
		{"the owner", func(c *fakeCluster, ref cache.Ref) []*node { return []*node{c.owner(ref, 0)} }, paceTime * 22 / 10},
	} {
		inBubble(t, x.name, func(t *testing.T) {
			w := slowWorld()
			ref := w.blob(sharedBlob, 1)
			c := newCluster(t, w, 20)
			dying := x.dying(c, ref)
			time.AfterFunc(paceTime/2, func() {
				for _, n := range dying {
					n.stop()
				}
			})
			errs, took := c.rollout(c.without(dying...), ref)
			if len(errs) > 0 || took > x.most {
				t.Errorf("it took %v, the registry %v: %v", took, paceTime, errs)
			}
			if times := float64(w.sent.Load()) / sharedBlob; times > 1.6 { // a stopped owner still fetches its half
				t.Errorf("the registry sent the blob %.2f times", times)
			}
			if times := float64(c.busiest()) / sharedBlob; times > 2 {
				t.Errorf("a member sent the blob %.2f times", times)
			}
		})
	}
}

// TestReceiversWithoutRoom checks that members whose disk is too small for the blob serve it, and disturb nobody.
func TestReceiversWithoutRoom(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	inBubble(t, "", func(t *testing.T) {
		w := slowWorld()
		c := newCluster(t, w, 6)
		c.disk = sharedBlob / 2
		c.add()
		c.add()
		c.agree()
		for seed := range uint64(4) {
			ref := w.blob(sharedBlob, seed)
			if errs, took := c.rollout(c.nodes, ref); len(errs) > 0 || took > paceTime*2 {
				t.Errorf("it took %v: %v", took, errs)
			}
			if n := w.gets[ref.String()]; n > 2 {
				t.Errorf("%s was fetched %d times", ref, n)
			}
		}
	})
}

// TestOldReceivers checks that members without Sharing get the blob from the owner.
func TestOldReceivers(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	inBubble(t, "", func(t *testing.T) {
		w := slowWorld()
		c := newCluster(t, w, 8)
		for i, n := range c.nodes {
			if i%2 > 0 {
				n.peer.Sharing, n.router.Sharing = nil, nil
			}
		}
		for seed := range uint64(4) { // old and new owners
			ref := w.blob(sharedBlob, seed)
			if errs, took := c.rollout(c.nodes, ref); len(errs) > 0 || took > paceTime*11/10 {
				t.Errorf("it took %v: %v", took, errs)
			}
		}
		if n, what := most(w.gets); n != 1 {
			t.Errorf("%s was fetched %d times", what, n)
		}
	})
}

// TestShareWithCallersLogins checks a registry that gets each client's own login: one client's login fetches the blob for all
// members, each client's permission is checked, and if the member that fetches ends, another one goes on with its own client.
func TestShareWithCallersLogins(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	for _, dies := range []bool{false, true} {
		inBubble(t, fmt.Sprint(dies), func(t *testing.T) {
			w := slowWorld()
			ref := w.blob(sharedBlob, 1)
			c := &fakeCluster{t: t, net: new(origintest.Net), fakeRegistry: w, secrets: [][]byte{[]byte("a secret of sixteen bytes and more")}}
			c.guard = &guard{fakeRegistry: w, may: map[cache.Caller]bool{"alice": true}, seen: map[cache.Caller]int{}}
			for range 8 {
				c.add()
			}
			c.agree()
			as := func(who cache.Caller) context.Context { return content.WithCaller(t.Context(), who) }
			var all sync.WaitGroup
			first := c.without(c.owner(ref, 0))[0]
			pull := func(n *node) {
				all.Go(func() {
					if err := n.pull(as("alice"), w, ref); err != nil && !(dies && n == first) {
						t.Error(err)
					}
				})
			}
			began := time.Now()
			pull(first)
			time.Sleep(200 * time.Millisecond)
			for _, n := range c.without(first) {
				pull(n)
			}
			time.Sleep(paceTime / 2)
			if err := c.nodes[5].pull(as("bob"), w, ref); !errors.Is(err, cache.ErrDenied) {
				t.Errorf("a client without permission: %v", err)
			}
			if dies {
				first.stop()
				c.part(first)
			}
			all.Wait()
			if took := time.Since(began); took > paceTime*12/10 && !dies || took > paceTime*2 {
				t.Errorf("it took %v, the registry %v", took, paceTime)
			}
			if times := float64(w.sent.Load()) / sharedBlob; times > 1 && !dies || times > 1.6 {
				t.Errorf("the registry sent the blob %.2f times", times)
			}
			if c.guard.seen[cache.Member]+c.guard.seen[""] > 0 {
				t.Errorf("requests without the login of a client: %v", c.guard.seen)
			}
		})
	}
}

// TestLateReport checks that a member stays in the list although its machine is too busy to report in time.
func TestLateReport(t *testing.T) {
	v := &membership.View{Self: "owner", Members: map[string]Member{}}
	key, now := blobKey{registry: "docker.io"}, time.Now()
	var r receivers
	if _, err := r.report(v, "a", key, receiverReport{Join: true}, now, 0); err != nil {
		t.Fatal(err)
	}
	if _, err := r.report(v, "b", key, receiverReport{Join: true}, now, 0); err != nil {
		t.Fatal(err)
	}
	now = now.Add(time.Minute)
	for _, m := range []string{"a", "b"} { // the report of a removes b
		if _, err := r.report(v, m, key, receiverReport{}, now, 0); err != nil {
			t.Errorf("%s reports late: %v", m, err)
		}
	}
	if n := r.lists[key].Len(); n != 1 {
		t.Errorf("%d members get the blob from the first, expected 1", n)
	}
}

func TestNearMembers(t *testing.T) {
	for _, x := range []struct {
		name  string
		zones []string
		want  []string
	}{
		{"nodes in racks", []string{"eu/rack 7/a", "eu/rack 7/b", "eu/rack 8/c"}, []string{"eu/rack 7", "eu/rack 7", "eu/rack 8"}},
		{"the chart's zones", []string{"north/node-1", "south/node-2", "north/node-3"}, []string{"north", "south", "north"}},
		{"without a label on the nodes", []string{"/node-1", "/node-2"}, []string{"", ""}},
		{"sites", []string{"north", "south", "north"}, []string{"north", "", "north"}},
		{"the nodes' names", []string{"node-1", "node-2", "node-3"}, []string{"", "", ""}},
		{"none", []string{"", ""}, []string{"", ""}},
	} {
		v := &membership.View{Members: map[string]Member{}}
		for i, zone := range x.zones {
			v.Members[fmt.Sprint(i)] = Member{Name: fmt.Sprint(i), Zone: zone}
		}
		for i, want := range x.want {
			if got := near(v, fmt.Sprint(i)); got != want {
				t.Errorf("%s: %q is near %q, expected %q", x.name, x.zones[i], got, want)
			}
		}
	}
}
