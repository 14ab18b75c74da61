// Command policy replays a registry's trace, releases, CI builds and scans through tidepool's disk tier and its ranking of images, and
// compares the hit rates with those of other eviction policies and of the optimum.
//
//	go run ./bench/policy                                       # the generated workloads
//	go run ./bench/policy -trace requests.csv.zst
//	go run ./bench/policy -trace requests.csv.zst -sizes 2     # with other sizes from the same distribution
//	go run ./bench/policy -seed 1 -scale 1.5                    # other generated workloads, on larger disks
//
// The trace has the path of a request in each line. It has no sizes, so they come from the known distribution.
package main

import (
	"flag"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/tidepool-oci/tidepool/bench/netns"
)

// cache is a way to evict content.
type cache interface {
	get(r request) (hit bool)
}

func main() {
	f := flag.NewFlagSet("policy", flag.ExitOnError)
	trace := f.String("trace", "", "file with the requests, one path a line; it may be compressed with zstd")
	sizes := f.String("sizes", "", "any text: each gives the trace's blobs other sizes")
	seed := f.Uint64("seed", 0, "each number gives the generated workloads other sizes and times")
	scale := f.Float64("scale", 1, "a factor for the sizes of all disks")
	only := f.String("only", "", "replay only the workloads with this text in their names")
	output := f.String("output", "table", "table or json")
	_ = f.Parse(os.Args[1:]) // ends the process on an error
	if err := run(*trace, *sizes, *only, *seed, *scale, *output); err != nil {
		fmt.Fprintln(os.Stderr, "policy:", err)
		os.Exit(1)
	}
}

// result is the share of the requests, and of their bytes, that a cache has saved. Background downloads count as misses.
type result struct {
	Workload  string  `json:"workload"`
	Budget    int64   `json:"disk_bytes"`
	Policy    string  `json:"policy"`
	Objects   float64 `json:"object_hits"`
	Bytes     float64 `json:"byte_hits"`
	Manifests int     `json:"manifests_fetched"`
	Requests  int     `json:"requests"`
}

func run(file, sizes, only string, seed uint64, scale float64, output string) error {
	workloads := generated(seed)
	if file != "" {
		requests, err := readTrace(file, sizes)
		if err != nil {
			return err
		}
		workloads = append(workloads, fromTrace(requests))
	}
	var report []result
	for _, w := range workloads {
		if !strings.Contains(w.name, only) {
			continue
		}
		for i := range w.budgets {
			w.budgets[i] = int64(float64(w.budgets[i]) * scale)
		}
		results, err := compare(w)
		if err != nil {
			return err
		}
		report = append(report, results...)
	}
	return netns.Deliver(report, func(w io.Writer) { table(w, report) }, output, "")
}

// unranked is the disk tier without images in use.
const unranked = "unranked"

var policies = []string{"tidepool", unranked, "LRU", "SIEVE", "S3-FIFO", "optimum"}

// compare replays a workload for each size and policy.
func compare(w workload) ([]result, error) {
	var requests []request
	for _, p := range w.pulls {
		requests = append(requests, p.parts...)
	}
	others := map[string]func(budget int64) cache{
		"LRU":     func(budget int64) cache { return newLRU(budget) },
		"SIEVE":   func(budget int64) cache { return newSieve(budget) },
		"S3-FIFO": func(budget int64) cache { return newS3FIFO(budget) },
		"optimum": newOptimum(requests),
	}
	results := make([]result, len(w.budgets)*len(policies))
	var g errgroup.Group
	g.SetLimit(runtime.GOMAXPROCS(0))
	for i := range results {
		r := &results[i]
		*r = result{Workload: w.name, Budget: w.budgets[i/len(policies)], Policy: policies[i%len(policies)]}
		g.Go(func() (err error) {
			var misses []request
			if newCache, ok := others[r.Policy]; ok {
				misses = slices.DeleteFunc(slices.Clone(requests), newCache(r.Budget).get)
			} else {
				misses, err = replayOnDisk(w.pulls, r.Budget, r.Policy != unranked)
			}
			r.count(requests, misses)
			return err
		})
	}
	return results, g.Wait()
}

func (r *result) count(requests, misses []request) {
	var requested, fetched float64
	for _, x := range requests {
		requested += float64(x.size)
	}
	for _, x := range misses {
		fetched += float64(x.size)
		if x.isManifest {
			r.Manifests++
		}
	}
	r.Requests = len(requests)
	r.Objects = float64(len(requests)-len(misses)) / float64(len(requests))
	r.Bytes = (requested - fetched) / requested
}

func table(w io.Writer, report []result) {
	netns.Row(w, append([]string{"Byte hit rate in % (manifests fetched)"}, policies...)...)
	netns.Row(w, slices.Repeat([]string{"---"}, 1+len(policies))...)
	for results := range slices.Chunk(report, len(policies)) {
		row := []string{fmt.Sprintf("%s, %.0f GiB", results[0].Workload, float64(results[0].Budget)/(1<<30))}
		for _, r := range results {
			row = append(row, fmt.Sprintf("%.1f (%d)", 100*r.Bytes, r.Manifests))
		}
		netns.Row(w, row...)
	}
}
