// Package overload starts a cluster that is far too large for its CPU, and has all members pull one image. The members share one CPU with a
// busy loop, at the lowest priority: sixty get about half of it together, and none more than 1.5 %.
//
//	go run ./bench/cluster overload -members 60
//
// It needs taskset and nice.
package overload

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/bench/netns"
	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

type options struct {
	netns.Options
	members int
	limit   time.Duration
	rest    time.Duration
	busy    bool
}

// Main runs the benchmark.
func Main(args []string) {
	var o options
	f := flag.NewFlagSet("overload", flag.ExitOnError)
	f.IntVar(&o.members, "members", 60, "members of the cluster")
	f.DurationVar(&o.limit, "limit", 5*time.Minute, "how long the whole run may take")
	f.DurationVar(&o.rest, "rest", 20*time.Second, "pause after the start, and after the pull")
	f.BoolVar(&o.busy, "busy", true, "run the busy loop; without it, the members get whatever other processes leave of the CPU")
	o.AddFlags(f)
	_ = f.Parse(args) // it exits on an error
	b := netns.Bench{Name: "overload", Options: &o.Options, Build: true}
	if o.members < 2 || f.NArg() > 0 {
		b.Misused(errors.New("it takes only flags, and -members must be at least 2"))
	}
	b.Main(func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, o.limit)
		defer cancel()
		return run(ctx, o)
	})
}

// onFirstCPU begins a command that runs on the same CPU as all others.
var onFirstCPU = []string{"taskset", "--cpu-list", "0"}

func run(ctx context.Context, o options) error {
	origin := origintest.New()
	origin.RateLimit(100, 6*time.Hour, "192.0.2.1")
	spec := origintest.Spec{Layers: []origintest.Layer{
		{Size: 1 << 20, Form: origintest.Raw}, {Size: 300 << 10, Form: origintest.Raw}, {Size: 20 << 10, Form: origintest.Raw},
	}}
	image := rig.Named("library/app", "1", origin.PutImage("library/app", "1", spec))
	registry, err := origintest.Listen(origin, nil)
	if err != nil {
		return err
	}
	defer registry.Close()
	newServer := func(name string) *rig.Server {
		s := rig.NewServer(o.Binary, filepath.Join(o.Dir, name), "--upstream", "docker.io="+registry.URL, "--disk", "1GiB")
		s.Env = []string{"GOMAXPROCS=1"}
		s.Registry.Header, s.Registry.Timeout = http.Header{"Accept": {rig.AcceptOCI}}, 0
		return s
	}
	alone := newServer("alone")
	if err := alone.Start(ctx); err != nil {
		return err
	}
	err = alone.Registry.PullAsContainerd(ctx, image, 3)
	if alone.Kill(); err != nil {
		return err
	}
	ideal := origin.Count()
	origin.Forget()

	var members rig.Cluster
	for i := range o.members {
		m := newServer(rig.MemberName(i))
		m.Under = slices.Concat(onFirstCPU, []string{"nice", "-n", "19"})
		members = append(members, m)
	}
	if err := members.Join(); err != nil {
		return err
	}
	defer members.Kill()
	if o.busy {
		busy, err := programtest.Start(exec.CommandContext(ctx, onFirstCPU[0], append(onFirstCPU[1:], "sh", "-c", "while :; do :; done")...), "")
		if err != nil {
			return err
		}
		defer busy.Kill() // first, or the members would take long to exit
	}

	table := rig.NewTable(os.Stdout, fmt.Sprintf("%d members", o.members), "result")
	began := time.Now()
	for _, m := range members {
		if err := m.Launch(); err != nil {
			return err
		}
	}
	if err := members.AwaitRing(ctx); err != nil {
		return err
	}
	took := time.Since(began)
	cpu, err := members.Sum(ctx, "process_cpu_seconds_total")
	if err != nil {
		return err
	}
	table.Row("until all have the whole ring", fmt.Sprintf("%.0f s, with %.0f s of CPU time", took.Seconds(), cpu))
	if err := system.Sleep(ctx, o.rest); err != nil {
		return err
	}
	before, err := members.Sum(ctx, ringVersion)
	if err != nil {
		return err
	}
	began = time.Now()
	failed := pullAll(ctx, members, image)
	table.Row("until all have pulled", fmt.Sprintf("%.0f s", time.Since(began).Seconds()))
	table.Row("failed pulls", fmt.Sprint(failed))
	if err := system.Sleep(ctx, o.rest); err != nil {
		return err
	}
	table.Row("requests to the registry", fmt.Sprintf("%d; one server sends %d", origin.Count(), ideal))
	after, err := members.Sum(ctx, ringVersion)
	if err != nil {
		return err
	}
	table.Row("changes of the membership since the start, for each member", fmt.Sprintf("%.1f", (after-before)/float64(o.members)))
	ready, err := members.Sum(ctx, rig.ReadyMembersMetric)
	table.Row("members on each one's ring in the end", fmt.Sprintf("%.1f", ready/float64(o.members)))
	return err
}

const ringVersion = "tidepool_cluster_ring_version"

func pullAll(ctx context.Context, members rig.Cluster, image rig.Image) (failed int) {
	var mu sync.Mutex
	var pulls sync.WaitGroup
	for i, m := range members {
		pulls.Go(func() {
			if err := m.Registry.PullAsContainerd(ctx, image, 3); err != nil {
				mu.Lock()
				defer mu.Unlock()
				failed++
				fmt.Fprintf(os.Stderr, "%s: %v\n", rig.MemberName(i), err)
			}
		})
	}
	pulls.Wait()
	return failed
}
