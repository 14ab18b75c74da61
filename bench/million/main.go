// Command million measures what a large number of stored blobs costs a server: memory, the time from its start to the first
// answer, and the time that requests take. It compares a server that has a million small blobs with one that has a thousand.
//
//	go run ./bench/million                 # a few minutes, and 5 GB of disk
//	go run ./bench/million -blobs 100000
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/tidepool-oci/tidepool/bench/netns"
)

// few is how many blobs the other server has. All requests are for these.
const few = 1000

type options struct {
	netns.Options
	blobs  int
	rounds int
	output string
	data   string
}

func main() {
	var o options
	f := flag.NewFlagSet("million", flag.ContinueOnError)
	f.IntVar(&o.blobs, "blobs", 1_000_000, "number of blobs that the large server has")
	f.IntVar(&o.rounds, "rounds", 7, "how often each figure is measured; medians are printed")
	netns.AddOutput(f, &o.output)
	o.AddFlags(f)
	f.StringVar(&o.data, "data", "", "directory for the large server's blobs, which stay there and are used again (none)")
	err := f.Parse(os.Args[1:])
	if err == nil && (o.blobs <= few || o.rounds < 1) {
		err = fmt.Errorf("-blobs must be more than %d, and -rounds at least 1", few)
	}
	b := netns.Bench{Name: "million", Options: &o.Options, Build: true}
	if err != nil {
		b.Misused(err)
	}
	b.Main(func(ctx context.Context) error { return run(ctx, o) })
}

// report is what is printed.
type report struct {
	Schema int     `json:"schema"`
	Few    figures `json:"few"`
	Many   figures `json:"many"`
}

// figures are those of one server. Those with several values are measured in rounds.
type figures struct {
	Blobs       int       `json:"blobs"`
	FirstAnswer []float64 `json:"first_answer_ms"` // after the start of the process
	Asked       int       `json:"asked"`           // number of requests during the housekeeping after the start
	Late        int       `json:"late"`            // how many of them took longer than 20 ms
	LateTimers  int       `json:"late_timers"`     // how many timers of the client were late by that time, between the requests
	Longest     float64   `json:"longest_ms"`
	Idle        float64   `json:"idle_mib"`       // resident memory after that, without the pages of files
	IdleFiles   float64   `json:"idle_files_mib"` // pages of files, which the kernel can drop
	Stored      []float64 `json:"stored_us"`      // CPU time for a request for a stored blob
	AfterLoad   float64   `json:"after_load_mib"` // resident memory after these requests
	New         []float64 `json:"new_us"`         // CPU time for a new blob, with the memory limit of a container of 256 MiB
	PerSecond   []float64 `json:"new_per_second"`
}

func run(ctx context.Context, o options) error {
	origin, err := newOrigin()
	if err != nil {
		return err
	}
	defer origin.Close()
	r := report{Schema: 1, Few: figures{Blobs: few}, Many: figures{Blobs: o.blobs}}
	var sites []*site
	for _, f := range []*figures{&r.Few, &r.Many} {
		s := &site{figures: f, origin: origin, Tidepool: netns.Tidepool{Binary: o.Binary, Connections: clients,
			Dir: filepath.Join(o.Dir, fmt.Sprint(f.Blobs))}}
		if f == &r.Many && o.data != "" {
			s.Dir = o.data
		}
		if _, err := os.Stat(s.Dir); err != nil {
			fmt.Fprintf(os.Stderr, "writing %d blobs\n", f.Blobs)
			if err := fill(s.Dir, f.Blobs); err != nil {
				return err
			}
		}
		sites = append(sites, s)
	}
	defer func() {
		for _, s := range sites {
			_ = s.Stop() // it runs only after an error
		}
	}()
	for i, measure := range []func(context.Context, []*site, int) error{starts, housekeeping, requests, pulls} {
		fmt.Fprintf(os.Stderr, "%d of 4\n", i+1)
		if err := measure(ctx, sites, o.rounds); err != nil {
			return err
		}
		if i == 1 {
			continue // the next loads are for the servers that run
		}
		for _, s := range sites {
			if err := s.Stop(); err != nil {
				return err
			}
		}
	}
	return netns.Deliver(r, r.table, o.output, "")
}

func (r report) table(w io.Writer) {
	netns.Row(w, "stored blobs", fmt.Sprint(r.Few.Blobs), fmt.Sprint(r.Many.Blobs), "")
	netns.Row(w, "---", "---", "---", "---")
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
			func(f figures) float64 { return 100 * float64(f.Late) / float64(f.Asked) }, nil},
		{"timers of the client that were late by as much, %", "%.2f",
			func(f figures) float64 { return 100 * float64(f.LateTimers) / float64(f.Asked) }, nil},
		{"longest request, ms", "%.0f", func(f figures) float64 { return f.Longest }, nil},
		{"memory, idle, MiB", "%.0f", func(f figures) float64 { return f.Idle }, perBlob},
		{"memory after many requests, MiB", "%.0f", func(f figures) float64 { return f.AfterLoad }, perBlob},
		{"pages of files, idle, MiB", "%.0f", func(f figures) float64 { return f.IdleFiles }, perBlob},
		{"CPU time for a stored blob, µs", "%.0f", func(f figures) float64 { return netns.Median(f.Stored) }, times},
		{"CPU time for a new blob in a container of 256 MiB, µs", "%.0f", func(f figures) float64 { return netns.Median(f.New) }, times},
		{"new blobs a second there", "%.0f", func(f figures) float64 { return netns.Median(f.PerSecond) }, times},
	} {
		few, many := x.value(r.Few), x.value(r.Many)
		compared := ""
		if x.compare != nil {
			compared = x.compare(few, many)
		}
		netns.Row(w, x.name, fmt.Sprintf(x.format, few), fmt.Sprintf(x.format, many), compared)
	}
}

func milliseconds(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }
