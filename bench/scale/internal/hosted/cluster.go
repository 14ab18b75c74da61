package hosted

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/bench/netns"
	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// clusterFigure has the results for one binary in a cluster. Times are in milliseconds.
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
	// pushes is the number of measured pushes, which go to pushedRepos repositories.
	pushes, pushedRepos = 600, 10
	// pullInterval is the time between two pulls. Like the pulls of many nodes, they do not wait for each other.
	pullInterval = 5 * time.Millisecond
)

// runCluster measures pushes, and pulls after a restart, for this binary and for the one given with -beside.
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

// startCluster starts a single server, or a cluster that keeps two replicas. The caller must kill it, even after an error.
func startCluster(ctx context.Context, binary, parent string, size int) (c rig.Cluster, err error) {
	dir, err := os.MkdirTemp(parent, "cluster-")
	if err != nil {
		return nil, err
	}
	for i := range size {
		c = append(c, newRegistry(binary, filepath.Join(dir, rig.MemberName(i))))
	}
	if size > 1 {
		for _, s := range c {
			s.Flags = append(s.Flags, "--replicas", "2")
		}
		if err := c.Join(); err != nil {
			return nil, err
		}
	}
	return c, c.Start(ctx)
}

// push pushes the n-th image, which has one new blob, to the n-th member. It returns how long the manifest alone took.
func push(ctx context.Context, c rig.Cluster, repo string, n int) (time.Duration, error) {
	client := &c[n%len(c)].Registry
	blob := blobsOf(n)[0]
	img := rig.NewImage(repo, tag(n), []rig.Descriptor{rig.Describe(blob)}, nil)
	_, err := client.Do(ctx, rig.Request{Method: http.MethodPost, Path: "/v2/" + repo + "/blobs/uploads/?digest=" + content.Sum(blob).String(),
		Body: bytes.NewReader(blob), WantStatus: http.StatusCreated})
	if err != nil {
		return 0, err
	}
	began := time.Now()
	err = client.PutManifest(ctx, img)
	return time.Since(began), err
}

// measurePushes pushes to all servers and clusters in turn, so that the disk is in the same state for each.
func measurePushes(ctx context.Context, o options, figures []*clusterFigure) error {
	var clusters []rig.Cluster
	for _, f := range figures {
		for _, size := range []int{1, 3} {
			c, err := startCluster(ctx, f.Program, o.Dir, size)
			defer c.Kill()
			if err != nil {
				return err
			}
			clusters = append(clusters, c)
		}
	}
	whole := make([][]float64, len(clusters))
	manifests := make([][]float64, len(clusters))
	for n := range pushes {
		for i, c := range clusters {
			began := time.Now()
			manifest, err := push(ctx, c, fmt.Sprint("team/app", n%pushedRepos), n)
			if err != nil {
				return err
			}
			whole[i] = append(whole[i], rig.Milliseconds(time.Since(began)))
			manifests[i] = append(manifests[i], rig.Milliseconds(manifest))
		}
	}
	for i := range clusters {
		figures[i/2].Push[i%2] = netns.Median(whole[i])
		figures[i/2].Manifest[i%2] = netns.Median(manifests[i])
	}
	return nil
}

func (f *clusterFigure) measureRestart(ctx context.Context, o options) error {
	c, err := startCluster(ctx, f.Program, o.Dir, o.members)
	defer c.Kill()
	if err != nil {
		return err
	}
	var fill errgroup.Group
	fill.SetLimit(2 * clients)
	for n := range o.repositories {
		fill.Go(func() error {
			_, err := push(ctx, c, repoOf(n, o.repositories), n)
			return err
		})
	}
	if err := errors.Join(fill.Wait(), system.Sleep(ctx, settleTime)); err != nil {
		return err
	}
	f.Before = pullAtRandom(ctx, c, o.repositories, 20*time.Second)
	last := c[len(c)-1]
	began := time.Now()
	if err := last.Stop(); err != nil {
		return err
	}
	f.Stop = rig.Milliseconds(time.Since(began))
	if _, err := last.TimeStart(ctx, "/v2/"); err != nil { // the pulls must not wait until it is ready
		return err
	}
	f.After = pullAtRandom(ctx, c, o.repositories, time.Minute)
	return ctx.Err()
}

// pullAtRandom requests the tags of random repositories from random members.
func pullAtRandom(ctx context.Context, c rig.Cluster, repositories int, duration time.Duration) (p pulls) {
	var took []float64
	var mu sync.Mutex
	var requests sync.WaitGroup
	tick := time.Tick(pullInterval)
	for i := time.Duration(0); i < duration/pullInterval && ctx.Err() == nil; i++ {
		<-tick
		requests.Go(func() {
			n := rand.IntN(repositories)
			began := time.Now()
			_, err := c[rand.IntN(len(c))].Registry.Get(ctx, rig.ManifestPath(repoOf(n, repositories), tag(n)))
			mu.Lock()
			defer mu.Unlock()
			took = append(took, rig.Milliseconds(time.Since(began)))
			if err != nil {
				p.Failed++
			}
		})
	}
	requests.Wait()
	p.Median = rig.Percentile(took, 50)
	p.P99 = rig.Percentile(took, 99)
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
