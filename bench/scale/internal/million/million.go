// Package million measures what a large number of stored blobs costs a server: memory, the time from its start to the first response, and
// the time that requests take. It compares a server that has a million small blobs with one that has a thousand.
//
//	go run ./bench/scale million                 # a few minutes, and 5 GB of disk
//	go run ./bench/scale million -blobs 100000
package million

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/bench/netns"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// few is how many blobs the small server has. All requests for stored blobs are for these.
const few = 1000

// Without scrubbing, a server is idle once it has scanned its blobs.
const config = `
scrub: off
well_known: false
default_upstream: many.test
tags: [{fresh: 5m}]
upstreams: {many.test: {endpoints: [%q]}}
`

type options struct {
	netns.Options
	blobs  int
	rounds int
	output string
	data   string
}

// Main runs the benchmark.
func Main(args []string) {
	var o options
	f := flag.NewFlagSet("million", flag.ExitOnError)
	f.IntVar(&o.blobs, "blobs", 1_000_000, "number of blobs that the large server has")
	f.IntVar(&o.rounds, "rounds", 7, "how often each figure is measured; medians are printed")
	f.StringVar(&o.data, "data", "", "directory that keeps the large server's blobs for later runs (default: a temporary one)")
	netns.AddOutput(f, &o.output)
	o.AddFlags(f)
	_ = f.Parse(args) // it exits on an error
	b := netns.Bench{Name: "million", Options: &o.Options, Build: true}
	if o.blobs <= few || o.rounds < 1 || f.NArg() > 0 {
		b.Misused(fmt.Errorf("expected only flags, with -blobs above %d and -rounds at least 1", few))
	}
	b.Main(func(ctx context.Context) error { return run(ctx, o) })
}

type report struct {
	Schema int     `json:"schema"`
	Few    figures `json:"few"`
	Many   figures `json:"many"`
}

// figures are the results for one server. Slices have a value for each round.
type figures struct {
	Blobs        int       `json:"blobs"`
	FirstAnswer  []float64 `json:"first_answer_ms"` // from the start of the process
	Requests     int       `json:"asked"`           // sent during the housekeeping that follows the start
	LateRequests int       `json:"late"`            // those that took longer than 20 ms
	LateTimers   int       `json:"late_timers"`     // the client's pauses between them that overran by as much
	Longest      float64   `json:"longest_ms"`
	Idle         float64   `json:"idle_mib"`       // anonymous memory after the housekeeping
	IdleFiles    float64   `json:"idle_files_mib"` // pages of mapped files, which the kernel can drop
	Stored       []float64 `json:"stored_us"`      // CPU time per request for a stored blob
	AfterLoad    float64   `json:"after_load_mib"` // anonymous memory after these requests
	New          []float64 `json:"new_us"`         // CPU time per new blob, under the memory limit of a 256 MiB container
	PerSecond    []float64 `json:"new_per_second"`
}

// server is a tidepool and its results.
type server struct {
	*rig.Server
	*figures
}

func run(ctx context.Context, o options) error {
	origin := origintest.New()
	upstream, err := origintest.Listen(origin, nil)
	if err != nil {
		return err
	}
	defer upstream.Close()
	r := report{Schema: 1, Few: figures{Blobs: few}, Many: figures{Blobs: o.blobs}}
	servers := []server{
		{rig.NewServer(o.Binary, filepath.Join(o.Dir, "few"), "--log-level", "warn"), &r.Few},
		{rig.NewServer(o.Binary, cmp.Or(o.data, filepath.Join(o.Dir, "many")), "--log-level", "warn"), &r.Many},
	}
	for _, s := range servers {
		s.Data = s.Dir
		s.Config = fmt.Sprintf(config, upstream.URL)
		s.Registry.Transport.MaxIdleConnsPerHost = clients
		defer s.Stop() // gracefully, because the data may be used again
		if _, err := os.Stat(s.Dir); err != nil {
			fmt.Fprintf(os.Stderr, "writing %d blobs\n", s.Blobs)
			if err := fill(s.Dir, s.Blobs); err != nil {
				return err
			}
		}
	}
	if err := measure(ctx, servers, origin, o.rounds); err != nil {
		return err
	}
	return netns.Deliver(r, r.table, o.output, "")
}

func (r report) table(w io.Writer) {
	table := rig.NewTable(w, "stored blobs", fmt.Sprint(r.Few.Blobs), fmt.Sprint(r.Many.Blobs), "")
	perBlob := func(few, many float64) string {
		return fmt.Sprintf("%.0f bytes a blob", (many-few)*(1<<20)/float64(r.Many.Blobs-r.Few.Blobs))
	}
	times := func(few, many float64) string { return fmt.Sprintf("%.2f times", many/few) }
	for _, x := range []struct {
		name, format string
		value        func(figures) float64
		compare      func(few, many float64) string
	}{
		{"start to first answer, ms", "%.0f", func(f figures) float64 { return netns.Median(f.FirstAnswer) }, times},
		{"requests that took more than 20 ms while the directory is read, %", "%.2f",
			func(f figures) float64 { return 100 * float64(f.LateRequests) / float64(f.Requests) }, nil},
		{"timers of the client that were late by as much, %", "%.2f",
			func(f figures) float64 { return 100 * float64(f.LateTimers) / float64(f.Requests) }, nil},
		{"longest request, ms", "%.0f", func(f figures) float64 { return f.Longest }, nil},
		{"memory, idle, MiB", "%.0f", func(f figures) float64 { return f.Idle }, perBlob},
		{"memory after many requests, MiB", "%.0f", func(f figures) float64 { return f.AfterLoad }, perBlob},
		{"pages of files, idle, MiB", "%.0f", func(f figures) float64 { return f.IdleFiles }, perBlob},
		{"CPU time for a stored blob, µs", "%.0f", func(f figures) float64 { return netns.Median(f.Stored) }, times},
		{"CPU time for a new blob in a container of 256 MiB, µs", "%.0f", func(f figures) float64 { return netns.Median(f.New) }, times},
		{"new blobs a second there", "%.0f", func(f figures) float64 { return netns.Median(f.PerSecond) }, times},
	} {
		few := x.value(r.Few)
		many := x.value(r.Many)
		compared := ""
		if x.compare != nil {
			compared = x.compare(few, many)
		}
		table.Row(x.name, fmt.Sprintf(x.format, few), fmt.Sprintf(x.format, many), compared)
	}
}
