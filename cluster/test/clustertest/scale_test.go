package clustertest_test

import (
	"flag"
	"fmt"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	_ "github.com/tidepool-oci/tidepool/cache/test/tunetest"
)

var size = flag.Int("members", 10, "how many members to simulate; each takes about 10 MB of memory")

const (
	startsPerSecond = 50
	patience        = 10 * time.Minute // of virtual time, for each phase
)

// TestLargeCluster simulates a caching cluster in virtual time: all members start, all pull one new image, and some are replaced. Each has
// the product's gossip, ring, router, relay, replication and store. With -v it prints what each phase costs, see bench/DETAILS.md.
func TestLargeCluster(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(8 << 30))
	synctest.Test(t, func(t *testing.T) {
		c, empty := newCluster(t), liveMemory()
		defer c.stop()
		c.measure("join", func() {
			c.grow(*size)
			c.awaitAgreement()
		})
		t.Logf("memory after the join: %d KiB per member", (liveMemory()-empty)/uint64(*size)>>10)

		image := c.registry.publish(1)
		pull := c.measure("one new image on all", func() { c.pullEverywhere(image) })
		t.Logf("memory after the pull: %d KiB per member", (liveMemory()-empty)/uint64(*size)>>10)
		owner := c.ownerOf(image.layer)
		load := pull[owner]
		t.Logf("the layer's owner: %d requests, %d connections, sent %.1f times the layer", load[requests], load[accepted],
			float64(load[sent])/layerSize)
		if got := c.registry.fetches.Load(); got != 3 {
			t.Errorf("the registry got %d GET requests, want one each for the manifest, the config and the layer", got)
		}
		for m, load := range pull {
			if most := int64(3*layerSize + *size*perRequest); load[sent] > most {
				t.Errorf("%s has sent %d bytes, want %d at most: each member should pass the layer on about once", m.name, load[sent], most)
			}
		}

		c.measure("5% replaced", func() {
			lost := max(1, *size/20)
			c.crash(lost, owner)
			c.grow(lost)
			c.awaitAgreement()
		})
		c.pullEverywhere(image)
		if got := c.registry.fetches.Load(); got > 6 {
			t.Errorf("the registry got %d GET requests, want at most two for each part after its owner has crashed", got)
		}
	})
}

// perRequest allows for what an owner has to send to each member: a TLS handshake, a manifest or a config, and the names of sources.
const perRequest = 16 << 10

func liveMemory() uint64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc + m.StackInuse
}

// measure runs a phase, and returns and prints what it has cost each member.
func (c *simCluster) measure(phase string, run func()) map[*member]cost {
	before, began := map[*member]cost{}, time.Now()
	for _, m := range c.live() {
		before[m] = m.cost()
	}
	run()
	spent := map[*member]cost{}
	for _, m := range c.live() {
		now := m.cost()
		for i := range now {
			now[i] -= before[m][i]
		}
		spent[m] = now
	}
	report := fmt.Sprintf("%s, %d members: %v", phase, len(spent), time.Since(began).Round(10*time.Millisecond))
	for i, name := range counterNames {
		var sum, most int64
		for _, x := range spent {
			sum, most = sum+x[i], max(most, x[i])
		}
		report += fmt.Sprintf("\n%-28s mean %12.1f  most %10d", name, float64(sum)/float64(len(spent)), most)
	}
	c.t.Log(report)
	return spent
}

// awaitAgreement returns when each member's ring has exactly the live members.
func (c *simCluster) awaitAgreement() {
	var names []string
	for _, m := range c.live() {
		names = append(names, m.name)
	}
	slices.Sort(names)
	agrees := func(m *member) bool {
		return slices.EqualFunc(m.gossip.View().Ring.All(), names, func(x ringMember, name string) bool { return x.Name == name })
	}
	open := c.live()
	for began := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		if open = slices.DeleteFunc(open, agrees); len(open) == 0 {
			if open = slices.DeleteFunc(c.live(), agrees); len(open) == 0 {
				return
			}
		}
		if time.Since(began) > patience {
			c.t.Fatalf("after %v, %d members still have another ring", patience, len(open))
		}
	}
}

// pullEverywhere has a client of each member pull an image at the same moment.
func (c *simCluster) pullEverywhere(image image) {
	var clients sync.WaitGroup
	for _, m := range c.live() {
		clients.Go(func() {
			if err := m.pull(c.t.Context(), image); err != nil {
				c.t.Errorf("%s: %v", m.name, err)
			}
		})
	}
	clients.Wait()
}
