// Package ring measures what a cluster's hash ring and gossip cost.
//
//	go run ./bench/cluster ring [-members 10,100,1000]
//	go run ./bench/cluster ring -gossip [-members 10,100]
//
// Both use the product's own code. Gossip runs encrypted, in virtual time, over an in-memory network with a delay of 0.5 to 2 ms.
package ring

import (
	"flag"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/cluster"
	"github.com/tidepool-oci/tidepool/cluster/membership"
)

// Main runs the benchmark.
func Main(args []string) {
	testing.Init() // only a test can run in virtual time, and tests take their settings from the global flags
	list := flag.String("members", "10,100,1000", "the cluster sizes to measure")
	gossip := flag.Bool("gossip", false, "measure gossip instead of the ring")
	_ = flag.CommandLine.Parse(args) // it exits on an error
	var sizes []int
	for text := range strings.SplitSeq(*list, ",") {
		n, err := strconv.Atoi(text)
		if err != nil || n < 3 || n > 5000 {
			fmt.Fprintln(os.Stderr, "ring: -members expects comma-separated numbers from 3 to 5000")
			os.Exit(2)
		}
		sizes = append(sizes, n)
	}
	if *gossip {
		reportGossip(os.Stdout, sizes)
	} else {
		reportRings(os.Stdout, sizes)
	}
}

// keys is about the number of blobs in a large registry, and enough to measure a share of a thousandth to within two percent.
const keys = 3_000_000

// members returns n ready members in three zones.
func members(n int) []cluster.Member {
	all := make([]cluster.Member, n)
	for i := range all {
		all[i] = cluster.Member{Name: fmt.Sprintf("tidepool-%d", i), Addr: fmt.Sprintf("10.0.%d.%d:7947", i/250, i%250+1),
			Zone: fmt.Sprint("zone-", i%3), Weight: 1, State: cluster.Ready, Version: "v1.0.0"}
	}
	return all
}

// reportRings prints what rings of each size cost, and how even they are.
func reportRings(out io.Writer, sizes []int) {
	table := rig.NewTable(out, "members", "build", "memory", "look up one owner", "two", "largest share / mean", "smallest",
		"moved by a join, in shares of it")
	for _, n := range sizes {
		all := members(n + 1)
		r, took, size := build(all[:n])
		most, least := evenness(r, n)
		table.Rowf("%d | %v | %d KiB | %v | %v | %.2f | %.2f | %.2f", n, took, size>>10, lookUp(r, 1), lookUp(r, 2), most,
			least, moved(r, all, keys))
	}
}

// build returns the ring of all members, the time to build it, and its size in memory.
func build(all []cluster.Member) (r *membership.Ring, took time.Duration, size uint64) {
	result := testing.Benchmark(func(b *testing.B) {
		for b.Loop() {
			r = cluster.NewRing(all)
		}
	})
	var before, after runtime.MemStats
	r = nil
	runtime.GC()
	runtime.ReadMemStats(&before)
	r = cluster.NewRing(all)
	runtime.GC()
	runtime.ReadMemStats(&after)
	return r, time.Duration(result.NsPerOp()).Round(10 * time.Microsecond), after.HeapAlloc - min(before.HeapAlloc, after.HeapAlloc)
}

func lookUp(r *membership.Ring, owners int) time.Duration {
	key := uint64(0)
	return time.Duration(testing.Benchmark(func(b *testing.B) {
		for b.Loop() {
			key += 0x9E3779B97F4A7C15 // all over the ring
			r.Owners(key, owners)
		}
	}).NsPerOp())
}

// evenness returns the largest and the smallest share of the ring, relative to the mean.
func evenness(r *membership.Ring, n int) (most, least float64) {
	var shares []float64
	for _, s := range r.Shares() {
		shares = append(shares, s*float64(n))
	}
	return slices.Max(shares), slices.Min(shares)
}

// moved returns the fraction of keys that change their owner when the last member joins, relative to that member's share.
func moved(r *membership.Ring, all []cluster.Member, keys int) float64 {
	grown, n, key := cluster.NewRing(all), 0, uint64(0)
	for range keys {
		key += 0x9E3779B97F4A7C15
		if r.Owners(key, 1)[0].Name != grown.Owners(key, 1)[0].Name {
			n++
		}
	}
	return float64(n) / float64(keys) / grown.Shares()[all[len(all)-1].Name]
}
