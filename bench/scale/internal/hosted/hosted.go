// Package hosted measures whether a hosted registry stays as fast with many pushed images as with a few. It compares
// servers that have 100, 10,000 and 100,000 tags, in one repository and in as many repositories.
//
//	go run ./bench/scale hosted              # twenty minutes, and 5 GB of disk
//	go run ./bench/scale hosted -most 10000
package hosted

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/bench/netns"
)

// few is the number of tags in the registries that serve as the baseline.
const few = 100

type options struct {
	netns.Options
	most   int
	rounds int
	output string
}

// Main runs the benchmark.
func Main(args []string) {
	var o options
	f := flag.NewFlagSet("hosted", flag.ExitOnError)
	f.IntVar(&o.most, "most", 100_000, "number of tags of the largest registries")
	f.IntVar(&o.rounds, "rounds", 5, "how often each rate is measured; medians are printed")
	netns.AddOutput(f, &o.output)
	o.AddFlags(f)
	_ = f.Parse(args) // it exits on an error
	b := netns.Bench{Name: "hosted", Options: &o.Options, Build: true}
	if o.most <= few || o.rounds < 1 || f.NArg() > 0 {
		b.Misused(fmt.Errorf("expected only flags, with -most above %d, and -rounds at least 1", few))
	}
	b.Main(func(ctx context.Context) error { return run(ctx, o) })
}

type report struct {
	Schema  int        `json:"schema"`
	Servers []*figures `json:"servers"`
	CleanUp cleanUp    `json:"clean_up"`
}

// figures are the results for one server.
type figures struct {
	Tags         int                  `json:"tags"`
	Repositories int                  `json:"repositories"`
	FirstAnswer  []float64            `json:"first_answer_ms"` // after the start of the process
	IdleMemory   float64              `json:"memory_mib"`      // resident, without the pages of files
	PerSecond    map[string][]float64 `json:"per_second"`      // requests by kind, of each round
}

func run(ctx context.Context, o options) (err error) {
	r := report{Schema: 1}
	var servers []*server
	for _, tags := range slices.Compact([]int{few, min(10_000, o.most), o.most}) {
		for _, repos := range []int{1, tags} {
			s := &server{Server: newRegistry(o.Binary, filepath.Join(o.Dir, fmt.Sprintf("%d-%d", tags, repos))),
				figures: &figures{Tags: tags, Repositories: repos, PerSecond: map[string][]float64{}}}
			defer s.Kill()
			fmt.Fprintf(os.Stderr, "pushing %d tags to %d repositories\n", tags, repos)
			if err := s.fill(ctx); err != nil {
				return err
			}
			servers = append(servers, s)
			r.Servers = append(r.Servers, s.figures)
		}
	}
	fmt.Fprintln(os.Stderr, "starts")
	for _, s := range servers {
		if err := s.measureStarts(ctx, o.rounds); err != nil {
			return err
		}
	}
	fmt.Fprintln(os.Stderr, "requests")
	for range o.rounds {
		for _, l := range loads {
			for _, s := range servers {
				if err := s.measureRate(ctx, l); err != nil {
					return fmt.Errorf("%s with %d tags in %d repositories: %w", l.name, s.Tags, s.Repositories, err)
				}
			}
		}
	}
	for _, s := range servers {
		if err := s.Stop(); err != nil {
			return err
		}
	}
	fmt.Fprintln(os.Stderr, "clean-up")
	largestRepository := servers[len(servers)-2]
	if r.CleanUp, err = largestRepository.measureCleanUp(ctx); err != nil {
		return err
	}
	return netns.Deliver(r, r.table, o.output, "")
}

func (r report) table(w io.Writer) {
	row := func(name string, cell func(i int, f *figures) string) []string {
		cells := []string{name}
		for i, f := range r.Servers {
			cells = append(cells, cell(i, f))
		}
		return cells
	}
	table := rig.NewTable(w, row("tags, repositories", func(_ int, f *figures) string { return fmt.Sprintf("%d, %d", f.Tags, f.Repositories) })...)
	for _, l := range loads {
		table.Row(row(l.name+", a second", func(i int, f *figures) string {
			baseline := r.Servers[i%2] // has the same layout, and few tags
			rate := netns.Median(f.PerSecond[l.name])
			return fmt.Sprintf("%.0f (%.2f)", rate, rate/netns.Median(baseline.PerSecond[l.name]))
		})...)
	}
	table.Row(row("start to first answer, ms", func(_ int, f *figures) string { return fmt.Sprintf("%.0f", netns.Median(f.FirstAnswer)) })...)
	table.Row(row("memory, idle, MiB", func(_ int, f *figures) string { return fmt.Sprintf("%.0f", f.IdleMemory) })...)
	n := len(r.Servers)
	for i, f := range r.Servers[n-2:] {
		base := r.Servers[i]
		fmt.Fprintf(w, "\nA tag takes %.0f bytes of memory with %d repositories.\n",
			(f.IdleMemory-base.IdleMemory)*(1<<20)/float64(f.Tags-base.Tags), f.Repositories)
	}
	c := r.CleanUp
	fmt.Fprintf(w, "\nThe clean-up of %d deleted tags took %.1f s. "+
		"Meanwhile 99 %% of the requests for a manifest took at most %.2f ms, before %.2f ms.\n",
		c.Tags, c.Seconds, c.During, c.Before)
}
