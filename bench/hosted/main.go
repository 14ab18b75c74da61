// Command hosted measures whether a registry of tidepool's own stays as fast with many pushed images as with a few. It compares
// servers that have 100, 10,000 and 100,000 tags, in one repository and in as many repositories.
//
//	go run ./bench/hosted              # twenty minutes, and 5 GB of disk
//	go run ./bench/hosted -most 10000
//
// With -cluster it measures what a cluster adds to a push, and what the restart of a member costs pulls.
//
//	go run ./bench/hosted -cluster -beside ./tidepool-before
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/tidepool-oci/tidepool/bench/netns"
)

// few is the size with which the others are compared.
const few = 100

type options struct {
	netns.Options
	most   int
	rounds int
	output string

	cluster               bool
	members, repositories int
	beside                string
}

func main() {
	var o options
	f := flag.NewFlagSet("hosted", flag.ContinueOnError)
	f.IntVar(&o.most, "most", 100_000, "number of tags of the largest registries")
	f.IntVar(&o.rounds, "rounds", 5, "how often each rate is measured; medians are printed")
	f.BoolVar(&o.cluster, "cluster", false, "measure clusters in place of large registries")
	f.IntVar(&o.members, "members", 20, "with -cluster: how many members there are when one restarts; 0: none does")
	f.IntVar(&o.repositories, "repositories", 10_000, "with -cluster: how many repositories they have")
	f.StringVar(&o.beside, "beside", "", "with -cluster: another tidepool to measure in the same run")
	netns.AddOutput(f, &o.output)
	o.AddFlags(f)
	err := f.Parse(os.Args[1:])
	if err == nil && (o.most <= few || o.rounds < 1 || o.repositories < 1) {
		err = fmt.Errorf("-most must be more than %d, and -rounds and -repositories at least 1", few)
	}
	b := netns.Bench{Name: "hosted", Options: &o.Options, Build: true}
	if err != nil {
		b.Misused(err)
	}
	b.Main(func(ctx context.Context) error { return run(ctx, o) })
}

// report is what is printed.
type report struct {
	Schema  int       `json:"schema"`
	Servers []*figure `json:"servers"`
	CleanUp cleanUp   `json:"clean_up"`
}

// figure has the figures of one server.
type figure struct {
	Tags         int                  `json:"tags"`
	Repositories int                  `json:"repositories"`
	FirstAnswer  []float64            `json:"first_answer_ms"` // after the start of the process
	Memory       float64              `json:"memory_mib"`      // resident, without the pages of files
	PerSecond    map[string][]float64 `json:"per_second"`      // requests by kind, of each round
}

func run(ctx context.Context, o options) error {
	if o.cluster {
		return runCluster(ctx, o)
	}
	r := report{Schema: 1}
	var servers []*server
	defer func() {
		for _, s := range servers {
			_ = s.Stop() // it runs only after an error
		}
	}()
	for _, tags := range slices.Compact([]int{few, min(10_000, o.most), o.most}) {
		for _, repos := range []int{1, tags} {
			f := &figure{Tags: tags, Repositories: repos, PerSecond: map[string][]float64{}}
			s := &server{figure: f, Tidepool: netns.Tidepool{Binary: o.Binary, Connections: clients,
				Dir: filepath.Join(o.Dir, fmt.Sprintf("%d-%d", tags, repos))}}
			fmt.Fprintf(os.Stderr, "pushing %d tags to %d repositories\n", tags, repos)
			if err := s.fill(ctx); err != nil {
				return err
			}
			r.Servers, servers = append(r.Servers, f), append(servers, s)
		}
	}
	fmt.Fprintln(os.Stderr, "starts")
	for _, s := range servers {
		if err := s.starts(ctx, o.rounds); err != nil {
			return err
		}
	}
	fmt.Fprintln(os.Stderr, "requests")
	for range o.rounds {
		for _, l := range loads {
			for _, s := range servers {
				n, err := s.rate(ctx, l)
				if err != nil {
					return fmt.Errorf("%s with %d tags in %d repositories: %w", l.name, s.Tags, s.Repositories, err)
				}
				s.PerSecond[l.name] = append(s.PerSecond[l.name], n)
			}
		}
	}
	var failed error
	for _, s := range servers {
		failed = errors.Join(failed, s.Stop())
	}
	if failed != nil {
		return failed
	}
	fmt.Fprintln(os.Stderr, "clean-up")
	var err error
	if r.CleanUp, err = servers[len(servers)-2].cleanUp(ctx); err != nil {
		return err
	}
	return netns.Deliver(r, r.table, o.output, "")
}

func (r report) table(w io.Writer) {
	head, line := []string{"tags, repositories"}, []string{"---"}
	for _, f := range r.Servers {
		head, line = append(head, fmt.Sprintf("%d, %d", f.Tags, f.Repositories)), append(line, "---")
	}
	netns.Row(w, head...)
	netns.Row(w, line...)
	for _, l := range loads {
		cells := []string{l.name + ", a second"}
		for i, f := range r.Servers {
			base := r.Servers[i%2].PerSecond[l.name] // of the same kind with few tags
			now := netns.Median(f.PerSecond[l.name])
			cells = append(cells, fmt.Sprintf("%.0f (%.2f)", now, now/netns.Median(base)))
		}
		netns.Row(w, cells...)
	}
	first, memory := []string{"start to first answer, ms"}, []string{"memory, idle, MiB"}
	for _, f := range r.Servers {
		first = append(first, fmt.Sprintf("%.0f", netns.Median(f.FirstAnswer)))
		memory = append(memory, fmt.Sprintf("%.0f", f.Memory))
	}
	netns.Row(w, first...)
	netns.Row(w, memory...)
	n := len(r.Servers)
	for i, f := range r.Servers[n-2:] {
		base := r.Servers[i]
		fmt.Fprintf(w, "\nA tag takes %.0f bytes of memory with %d repositories.\n",
			(f.Memory-base.Memory)*(1<<20)/float64(f.Tags-base.Tags), f.Repositories)
	}
	c := r.CleanUp
	fmt.Fprintf(w, "\nThe clean-up of %d deleted tags took %.1f s. "+
		"Meanwhile 99 %% of the requests for a manifest took at most %.2f ms, before %.2f ms.\n",
		c.Tags, c.Seconds, c.During, c.Before)
}
