package cluster

import (
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cluster/internal/transport"
)

// graceTest runs a test with three members that have measured each other's latency, and have no connections.
func graceTest(t *testing.T, name string, replicas int, test func(t *testing.T, c *fakeCluster, network *lossyNetwork, owner *node)) {
	inBubble(t, name, func(t *testing.T) {
		c, network := newLossyCluster(t, newRegistry(), nil, 3, replicas, 1)
		c.learnLatencies()
		test(t, c, network, c.nodes[0])
	})
}

func (c *fakeCluster) wantPullWithin(least, most time.Duration, what string, nodes []*node, refs ...cache.Ref) {
	c.t.Helper()
	began := time.Now()
	c.pullAll(nodes, refs)
	if took := time.Since(began); took < least || took > most {
		c.t.Errorf("%s took %v, want %v to %v", what, took, least, most)
	}
}

const (
	smallLayer = 10 << 10
	promptly   = 100 * time.Millisecond
)

func TestOwnerThatIsBrieflySilentKeepsItsLayers(t *testing.T) {
	raceOnlyInShort(t)
	for name, disturb := range map[string]func(*lossyNetwork, *node){
		"lost handshakes": func(l *lossyNetwork, _ *node) { l.set(func() { l.lostSYNs = 1 }) },
		"a stall": func(l *lossyNetwork, owner *node) {
			l.stall(owner)
			time.AfterFunc(transport.GraceTime-promptly, l.Heal)
		},
	} {
		graceTest(t, name, 1, func(t *testing.T, c *fakeCluster, network *lossyNetwork, owner *node) {
			for range 2 { // a grace that has ended well is not used up
				layers := c.blobsOf(owner, 8, smallLayer)
				disturb(network, owner)
				c.pullAll(c.nodes, layers)
				time.Sleep(90 * time.Second)
			}
			c.wantOneCopy(2 * 8 * smallLayer)
		})
	}
}

func TestOwnerThatMissesEveryProbeIsNotSilent(t *testing.T) {
	raceOnlyInShort(t)
	graceTest(t, "", 1, func(t *testing.T, c *fakeCluster, network *lossyNetwork, owner *node) {
		network.set(func() { network.queueDelay = 2 * transport.MinPatience })
		for _, n := range c.without(owner) {
			n.router.Remotes.pool().ProbeAll(t.Context(), []Member{owner.Member})
		}
		time.Sleep(3 * transport.GraceTime)
		c.pullAll(c.nodes, c.blobsOf(owner, 4, smallLayer))
		c.wantOneCopy(4 * smallLayer)
	})
}

func TestLayersWaitOnceForAFrozenOwner(t *testing.T) {
	raceOnlyInShort(t)
	graceTest(t, "", 1, func(t *testing.T, c *fakeCluster, network *lossyNetwork, owner *node) {
		others, layers := c.without(owner), c.blobsOf(owner, 3, smallLayer)
		network.stall(owner)
		var early sync.WaitGroup
		early.Go(func() {
			c.wantPullWithin(transport.GraceTime, transport.GraceTime+promptly, "the first layer", others, layers[0])
		})
		time.Sleep(transport.GraceTime - time.Second)
		c.wantPullWithin(time.Second, time.Second+promptly, "a layer near the end of the grace", others, layers[1])
		early.Wait()
		c.wantPullWithin(0, promptly, "a later layer", others, layers[2])
		c.wantOneCopy(3 * smallLayer)
	})
}

func TestOnlyDownloadsWaitForAFrozenOwner(t *testing.T) {
	raceOnlyInShort(t)
	graceTest(t, "a replica", 2, func(t *testing.T, c *fakeCluster, network *lossyNetwork, owner *node) {
		layers := c.blobsOf(owner, 2, smallLayer)
		c.pullAll([]*node{owner}, layers)
		time.Sleep(90 * time.Second)
		network.stall(owner)
		c.wantPullWithin(0, transport.MinPatience+promptly, "a layer", c.without(owner), layers...)
		c.wantOneCopy(2 * smallLayer)
	})
	graceTest(t, "a tag", 1, func(t *testing.T, c *fakeCluster, network *lossyNetwork, _ *node) {
		tag := c.fakeRegistry.image("library/app", "1")
		network.stall(c.owner(tag, 0))
		c.wantPullWithin(0, 2*transport.MinPatience+promptly, "it", c.without(c.owner(tag, 0)), tag)
	})
}

func TestOwnerThatRefusesConnectionsGetsNoGrace(t *testing.T) {
	raceOnlyInShort(t)
	graceTest(t, "", 1, func(t *testing.T, c *fakeCluster, network *lossyNetwork, owner *node) {
		network.Drop(owner.Addr)
		c.wantPullWithin(0, promptly, "the pull", c.without(owner), c.blobsOf(owner, 4, smallLayer)...)
		c.wantOneCopy(4 * smallLayer)
	})
}

func TestOwnerGetsAnotherGraceOnlyAfterItHasDeliveredABlob(t *testing.T) {
	raceOnlyInShort(t)
	graceTest(t, "", 1, func(t *testing.T, c *fakeCluster, _ *lossyNetwork, owner *node) {
		var hangs atomic.Bool
		peer := owner.handler()
		owner.setHandler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if hangs.Load() && r.URL.Path == openPath { // it still answers probes
				<-r.Context().Done()
				return
			}
			peer.ServeHTTP(w, r)
		}))
		pull := func(least, most time.Duration, what string) {
			t.Helper()
			c.wantPullWithin(least, most, what, c.without(owner), c.blobsOf(owner, 1, smallLayer)...)
			time.Sleep(2 * transport.MaxPause)
		}
		for range 2 {
			hangs.Store(true)
			pull(transport.GraceTime, transport.GraceTime+2*transport.FirstPatience, "the first layer")
			pull(0, 2*transport.FirstPatience, "the next layer")
			hangs.Store(false)
			pull(0, promptly, "a layer after its recovery")
		}
	})
}

func TestTransferWaitsNoLongerForAnOwnerThatFreezes(t *testing.T) {
	testenv.Slow(t)
	graceTest(t, "", 1, func(t *testing.T, c *fakeCluster, network *lossyNetwork, owner *node) {
		const blocks, pace = 16, 100 * time.Millisecond
		c.fakeRegistry.pace = pace
		time.AfterFunc(blocks*pace/2, func() { network.stall(owner) })
		c.wantPullWithin(0, blocks*pace+keepaliveTimeout+3*time.Second, "the layer", c.without(owner), c.blobsOf(owner, 1, blocks*blockSize)...)
	})
}

func TestMembersWithCallersLoginsAgreeOnTheOwner(t *testing.T) {
	testenv.Slow(t)
	const blocks, pace = 16, 200 * time.Millisecond
	for name, stall := range map[string]time.Duration{"it is briefly silent": 3 * time.Second, "it is frozen": time.Minute} {
		inBubble(t, name, func(t *testing.T) {
			w := newRegistry()
			w.pace = pace
			c, network := newLossyCluster(t, w, &guard{fakeRegistry: w, may: map[cache.Caller]bool{"alice": true}, seen: map[cache.Caller]int{}}, 3, 1, 1)
			owner, began := c.nodes[0], time.Now()
			layers := c.blobsOf(owner, 1, blocks*blockSize)
			network.stall(owner)
			defer time.AfterFunc(stall, network.Heal).Stop()
			var pulls sync.WaitGroup
			for _, n := range c.without(owner) {
				pulls.Go(func() { n.pullInTurns(content.WithCaller(t.Context(), "alice"), w, layers) })
			}
			pulls.Wait()
			if took := time.Since(began); took > transport.GraceTime+blocks*pace+time.Second {
				t.Errorf("the pull took %v, want one grace more than the download at most", took)
			}
			if stall < transport.GraceTime {
				c.wantOneCopy(blocks * blockSize)
			}
		})
	}
}
