// Package aged measures what a server costs after many one-off images have passed through a small disk, as they do in CI. It needs Linux.
//
//	go run ./bench/scale aged [-images 20000,200000] [-age] BINARY…
//
// At each number of images, it lets the server rest, restarts it, and watches it idle. Put TMPDIR on a tmpfs to save time.
package aged

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/cache/base/system"
)

const (
	clients = 4
	// startupTime is how long after readiness the server's work still counts as startup. It scans its disk and prunes in the background.
	startupTime = 15 * time.Second
	// memoryLimit is what the server derives from the chart's default limit of 512Mi.
	memoryLimit = "GOMEMLIMIT=460MiB"
)

const config = `
disk: 16MiB
scrub: off
well_known: false
default_upstream: aged.test
tags: [{fresh: 5m}]
upstreams:
  aged.test: {endpoints: [%q], cleartext_login: true, credentials: [{username: %s, password_file: %q}]}
`

type options struct {
	imageCounts []int
	idle        time.Duration
	hasAgeRule  bool
}

// Main runs the benchmark.
func Main(args []string) {
	var o options
	f := flag.NewFlagSet("aged", flag.ExitOnError)
	images := f.String("images", "20000,200000", "the numbers of images after which to measure, in ascending order")
	f.DurationVar(&o.idle, "idle", 90*time.Second, "how long the server rests before the restart, and is watched after it")
	f.BoolVar(&o.hasAgeRule, "age", false, "add an admit rule with an age, so that first-seen times are recorded")
	_ = f.Parse(args) // it exits on an error
	rig.RunOnHost("aged", func(ctx context.Context, dir string) (err error) {
		if f.NArg() == 0 {
			return errors.New("specify one or more tidepool binaries")
		}
		if o.imageCounts, err = parseAscending(*images); err != nil {
			return err
		}
		table := rig.NewTable(os.Stdout, "Binary", "Images", "Memory after the pulls", "`ls`", "Startup CPU", "Log lines",
			"Memory after the restart", "Idle CPU", "Idle requests")
		for i, binary := range f.Args() {
			if err := o.run(ctx, binary, filepath.Join(dir, strconv.Itoa(i)), table); err != nil {
				return fmt.Errorf("%s: %w", binary, err)
			}
		}
		return nil
	})
}

func parseAscending(list string) (counts []int, err error) {
	last := 0
	for text := range strings.SplitSeq(list, ",") {
		n, err := strconv.Atoi(text)
		if err != nil || n <= last {
			return nil, fmt.Errorf("-images %s: expected ascending numbers, such as 2000,20000", list)
		}
		counts = append(counts, n)
		last = n
	}
	return counts, nil
}

// server is a tidepool with its upstream.
type server struct {
	*rig.Server
	upstream registry
	pulled   int
}

// run ages one binary, and adds a row to the table at each number of images.
func (o options) run(ctx context.Context, binary, dir string, table rig.Table) (err error) {
	if binary, err = filepath.Abs(binary); err != nil {
		return err
	}
	passwordFile := dir + ".password"
	if err := os.WriteFile(passwordFile, []byte(password), 0o600); err != nil {
		return err
	}
	s := &server{Server: rig.NewServer(binary, dir)}
	upstream := httptest.NewServer(&s.upstream)
	defer upstream.Close()
	s.Env = []string{memoryLimit}
	s.Config = fmt.Sprintf(config, upstream.URL, user, passwordFile)
	if o.hasAgeRule {
		s.Config += `admit: {rules: [{on: "**", age: 3d}]}`
	}
	s.Registry.Header = http.Header{"User-Agent": {"containerd/v2.1.0"}}
	s.Registry.Transport.MaxIdleConnsPerHost = clients
	if err := s.Start(ctx); err != nil {
		return err
	}
	defer s.Kill()
	for _, n := range o.imageCounts {
		if err := s.pullUpTo(ctx, n); err != nil {
			return err
		}
		f, err := s.measure(ctx, o.idle)
		if err != nil {
			return err
		}
		table.Rowf("%s | %d | %.0f MiB | %.2f s | %.1f s | %d | %.0f MiB | %.1f%% | %d", filepath.Base(binary), n, f.busyMemory, f.list.Seconds(),
			f.startupCPU.Seconds(), f.logLines, f.idleMemory, 100*f.idleCPU.Seconds()/o.idle.Seconds(), f.idleRequests)
	}
	return nil
}

func (s *server) pullUpTo(ctx context.Context, images int) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(clients)
	for ; s.pulled < images && ctx.Err() == nil; s.pulled++ {
		img := s.upstream.publish(s.pulled)
		g.Go(func() error { return s.Registry.PullAsContainerd(ctx, img, 1) })
	}
	return g.Wait()
}

type figures struct {
	busyMemory, idleMemory    float64 // resident MiB, without the pages of files
	list, startupCPU, idleCPU time.Duration
	logLines                  int   // since the restart
	idleRequests              int64 // since the last pull
}

func (s *server) measure(ctx context.Context, idle time.Duration) (f figures, err error) {
	requests := s.upstream.requests.Load()
	if f.busyMemory, _, err = s.usageAfter(ctx, 0); err != nil {
		return f, err
	}
	if err := system.Sleep(ctx, idle); err != nil {
		return f, err
	}
	list, err := s.API.Get(ctx, "/api/v1/images")
	if err != nil {
		return f, err
	}
	f.list = list.Took
	logFile := s.Log
	if err := errors.Join(s.Stop(), os.Truncate(logFile, 0), s.Start(ctx)); err != nil {
		return f, err
	}
	if _, f.startupCPU, err = s.usageAfter(ctx, startupTime); err != nil {
		return f, err
	}
	if f.idleMemory, f.idleCPU, err = s.usageAfter(ctx, idle); err != nil {
		return f, err
	}
	f.idleCPU -= f.startupCPU
	f.idleRequests = s.upstream.requests.Load() - requests
	log, err := os.ReadFile(logFile)
	f.logLines = bytes.Count(log, []byte("\n"))
	return f, err
}

// usageAfter waits, and returns the server's memory and its CPU time since it started.
func (s *server) usageAfter(ctx context.Context, wait time.Duration) (memory float64, cpu time.Duration, err error) {
	if err := system.Sleep(ctx, wait); err != nil {
		return 0, 0, err
	}
	if memory, _, err = s.Memory(); err != nil {
		return 0, 0, err
	}
	cpu, err = s.CPUTime()
	return memory, cpu, err
}
