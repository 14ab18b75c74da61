package ring

import (
	"fmt"
	"io"
	"net/netip"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/cluster/membership"
	"github.com/tidepool-oci/tidepool/cluster/test/clustertest"
)

// gossipCluster is a cluster in virtual time. Its members never become ready, so they build no ring, whose cost is measured separately.
type gossipCluster struct {
	net  *clustertest.Net
	all  []*membership.Members
	sent atomic.Int64 // bytes since the last reset
}

// reportGossip prints a row for each cluster size, and exits the process.
func reportGossip(out io.Writer, sizes []int) {
	table := rig.NewTable(out, "members", "all know all", "all know of a join", "of a leave", "of a death", "a member sends, idle", "its memory",
		"computed in")
	var tests []testing.InternalTest
	for _, n := range sizes {
		tests = append(tests, testing.InternalTest{Name: fmt.Sprint(n), F: func(t *testing.T) {
			var row string
			began := time.Now()
			synctest.Test(t, func(t *testing.T) { row = measure(t, n) })
			table.Rowf("%d | %s | %v", n, row, time.Since(began).Round(100*time.Millisecond))
		}})
	}
	testing.Main(func(string, string) (bool, error) { return true, nil }, tests, nil, nil)
}

// measure returns one row. All members start together and idle; then one joins, one leaves gracefully, and one crashes.
func measure(t *testing.T, n int) string {
	c := &gossipCluster{net: clustertest.New(1)}
	c.net.Delay(500*time.Microsecond, 2*time.Millisecond)
	c.net.Tap(func(b []byte) { c.sent.Add(int64(len(b))) })
	defer c.end(t)
	began := time.Now()
	for i := range n {
		c.join(t, i)
	}
	cells := []string{seconds(c.converge(t, began, n))}
	time.Sleep(2 * time.Minute) // until the gossip about the start has died down
	idle, heap := c.idleRate(n), heapOf(n)
	began = time.Now()
	c.join(t, n)
	joined := c.converge(t, began, n+1)
	time.Sleep(time.Minute)
	began = time.Now()
	told := ""
	if err := c.all[n].Leave(t.Context()); err != nil {
		told = ", as one that died"
	}
	c.close(t, n)
	left := seconds(c.converge(t, began, n)) + told
	time.Sleep(time.Minute)
	began = time.Now()
	c.close(t, n-1)
	died := c.converge(t, began, n-1)
	cells = append(cells, seconds(joined), left, seconds(died), fmt.Sprintf("%d bytes/s", idle), fmt.Sprintf("%d KiB", heap>>10))
	return strings.Join(cells, " | ")
}

// idleRate returns the bytes per second that each of n members sends. Full state exchanges are 30 s apart in a small cluster, 90 s among
// 100 members, 150 s among 300 and 180 s among 1,000. The interval covers several, or just one in clusters that are slow to simulate.
func (c *gossipCluster) idleRate(n int) int {
	long := 15 * time.Minute
	if n > 300 {
		long = 3 * time.Minute
	}
	c.sent.Store(0)
	time.Sleep(long)
	return int(c.sent.Load()) / int(long.Seconds()) / n
}

// heapOf returns the heap size per member, including its share of the simulated network.
func heapOf(n int) uint64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return m.HeapAlloc / uint64(n)
}

func (c *gossipCluster) join(t *testing.T, i int) {
	at := netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, byte(i / 250), byte(i%250 + 1)}), membership.DefaultPort)
	transport, err := c.net.Listen(at)
	if err != nil {
		t.Fatal(err)
	}
	m, err := membership.Join(t.Context(), membership.Options{
		Name: fmt.Sprintf("tidepool-%d", i), Bind: at.String(), Join: []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"}, PeerAddr: ":7947",
		Zone: fmt.Sprint("zone-", i%3), Version: "v1.0.0", Secrets: [][]byte{[]byte("a secret of this measurement")}, Transport: transport,
	})
	if err != nil {
		t.Fatal(err)
	}
	c.all = append(c.all, m)
}

// converge waits until every running member knows n members, and returns the time since began.
func (c *gossipCluster) converge(t *testing.T, began time.Time, n int) time.Duration {
	const often, most = 50 * time.Millisecond, 10 * time.Minute
	for !c.agree(n) {
		if time.Since(began) > most {
			t.Fatalf("not all know all %d after %v", n, most)
		}
		time.Sleep(often)
	}
	return time.Since(began)
}

func (c *gossipCluster) agree(n int) bool {
	return !slices.ContainsFunc(c.all, func(m *membership.Members) bool { return len(m.View().Members) != n })
}

// close stops the last member, whose index is i.
func (c *gossipCluster) close(t *testing.T, i int) {
	if err := c.all[i].Close(); err != nil {
		t.Error(err)
	}
	c.all = c.all[:i]
}

func (c *gossipCluster) end(t *testing.T) {
	for i := len(c.all) - 1; i >= 0; i-- {
		c.close(t, i)
	}
	time.Sleep(2 * time.Minute) // until memberlist's timers have run out
}

func seconds(d time.Duration) string { return fmt.Sprintf("%.1f s", d.Seconds()) }
