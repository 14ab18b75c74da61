package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidepool-oci/tidepool/bench/netns"
	"github.com/tidepool-oci/tidepool/cache/system"
)

// clusterFigure has what one program needs in a cluster. Times are in milliseconds.
type clusterFigure struct {
	Program string `json:"program"`
	// The medians of a push with one new blob, and of its manifest alone: at one server, and in a cluster of three with two copies.
	Push     [2]float64 `json:"push_ms"`
	Manifest [2]float64 `json:"manifest_ms"`
	// Pulls in a large cluster, before a member stops and in the minute after it has started again.
	Before pulls   `json:"pulls_before"`
	After  pulls   `json:"pulls_after_restart"`
	Stop   float64 `json:"stop_ms"`
}

type pulls struct {
	Median float64 `json:"median_ms"`
	P99    float64 `json:"p99_ms"`
	Failed int     `json:"failed"`
}

const (
	// pushes is how many are measured, and pushedRepos to how many repositories they go.
	pushes, pushedRepos = 600, 10
	// pullInterval is the time between two pulls. They do not wait for each other, as those of many nodes do not.
	pullInterval = 5 * time.Millisecond
)

func milliseconds(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

// runCluster measures pushes, and pulls after a restart, of this program and of the one beside it.
func runCluster(ctx context.Context, o options) error {
	var figures []*clusterFigure
	for _, program := range []string{o.beside, o.Binary} {
		if program != "" {
			figures = append(figures, &clusterFigure{Program: program})
		}
	}
	if err := measurePushes(ctx, o, figures); err != nil {
		return err
	}
	for _, f := range figures {
		if o.members > 1 {
			fmt.Fprintf(os.Stderr, "%s: %d members with %d repositories\n", f.Program, o.members, o.repositories)
			if err := f.measureRestart(ctx, o); err != nil {
				return err
			}
		}
	}
	return netns.Deliver(figures, func(w io.Writer) { clusterTable(w, figures) }, o.output, "")
}

// measurePushes pushes to all servers and clusters in turn, so that they meet the same disk. In a cluster each member takes its share.
func measurePushes(ctx context.Context, o options, figures []*clusterFigure) (err error) {
	var groups []group
	defer func() {
		for _, g := range groups {
			err = errors.Join(err, g.stop())
		}
	}()
	for _, f := range figures {
		for _, n := range []int{1, 3} {
			g, err := startGroup(ctx, f.Program, o.Dir, n)
			groups = append(groups, g)
			if err != nil {
				return err
			}
		}
	}
	whole, manifests := make([][]float64, len(groups)), make([][]float64, len(groups))
	for n := range pushes {
		for i, g := range groups {
			began := time.Now()
			manifest, err := g[n%len(g)].push(ctx, fmt.Sprint("team/app", n%pushedRepos), n)
			if err != nil {
				return err
			}
			whole[i], manifests[i] = append(whole[i], milliseconds(time.Since(began))), append(manifests[i], milliseconds(manifest))
		}
	}
	for i := range groups {
		figures[i/2].Push[i%2], figures[i/2].Manifest[i%2] = netns.Median(whole[i]), netns.Median(manifests[i])
	}
	return nil
}

func (f *clusterFigure) measureRestart(ctx context.Context, o options) (err error) {
	g, err := startGroup(ctx, f.Program, o.Dir, o.members)
	defer func() { err = errors.Join(err, g.stop()) }()
	if err != nil {
		return err
	}
	repos := &figure{Repositories: o.repositories}
	var fill errgroup.Group
	fill.SetLimit(2 * clients)
	for n := range o.repositories {
		fill.Go(func() error { _, err := g[n%len(g)].push(ctx, repos.repo(n), n); return err })
	}
	if err := errors.Join(fill.Wait(), system.Sleep(ctx, idle)); err != nil {
		return err
	}
	f.Before = g.pull(ctx, repos, 20*time.Second)
	last, began := g[len(g)-1], time.Now()
	if err := last.Stop(); err != nil {
		return err
	}
	f.Stop = milliseconds(time.Since(began))
	if err := last.start(ctx); err != nil {
		return err
	}
	f.After = g.pull(ctx, repos, time.Minute)
	return ctx.Err()
}

// pull asks random members for the tags of random repositories.
func (g group) pull(ctx context.Context, repos *figure, long time.Duration) (p pulls) {
	var took []float64
	var mu sync.Mutex
	var requests sync.WaitGroup
	for i, tick := time.Duration(0), time.Tick(pullInterval); i < long/pullInterval && ctx.Err() == nil; i++ {
		<-tick
		requests.Go(func() {
			n, began := rand.IntN(repos.Repositories), time.Now()
			err := g[rand.IntN(len(g))].Send(ctx, http.MethodGet, manifestAt(repos.repo(n), tag(n)), nil, http.StatusOK)
			mu.Lock()
			defer mu.Unlock()
			took = append(took, milliseconds(time.Since(began)))
			if err != nil {
				p.Failed++
			}
		})
	}
	requests.Wait()
	slices.Sort(took)
	if len(took) > 0 {
		p.Median, p.P99 = netns.Median(took), took[len(took)*99/100]
	}
	return p
}

func clusterTable(w io.Writer, figures []*clusterFigure) {
	row := func(name string, cell func(*clusterFigure) string) {
		cells := []string{name}
		for _, f := range figures {
			cells = append(cells, cell(f))
		}
		netns.Row(w, cells...)
	}
	compared := func(ms [2]float64) string { return fmt.Sprintf("%.1f, %.1f (%.2f)", ms[0], ms[1], ms[1]/ms[0]) }
	described := func(p pulls) string { return fmt.Sprintf("%.1f, %.1f; %d failed", p.Median, p.P99, p.Failed) }
	row("ms", func(f *clusterFigure) string { return filepath.Base(f.Program) })
	row("---", func(*clusterFigure) string { return "---" })
	row("push at one server, in a cluster of three", func(f *clusterFigure) string { return compared(f.Push) })
	row("its manifest alone", func(f *clusterFigure) string { return compared(f.Manifest) })
	row("pulls before a restart: median, 99 %", func(f *clusterFigure) string { return described(f.Before) })
	row("pulls in the minute after it", func(f *clusterFigure) string { return described(f.After) })
	row("the member's stop", func(f *clusterFigure) string { return fmt.Sprintf("%.0f", f.Stop) })
}
