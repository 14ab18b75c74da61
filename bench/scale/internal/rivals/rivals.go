// Package rivals compares export, push and delete with the tools that users would pick instead: crane, distribution and skopeo. It needs
// all three in PATH, and alternates the two sides of each job.
//
//	go run ./bench/scale rivals [-binary FILE] [-reps 5]
package rivals

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/bench/netns"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const registry = "apps.test"

type bench struct {
	binary string
	reps   int
	dir    string
	server *rig.Server
	seed   uint64
	table  rig.Table
}

// Main runs the benchmark.
func Main(args []string) {
	var b bench
	f := flag.NewFlagSet("rivals", flag.ExitOnError)
	f.StringVar(&b.binary, "binary", "", "the tidepool to measure (default: build it)")
	f.IntVar(&b.reps, "reps", 5, "how often each job runs; medians are printed")
	_ = f.Parse(args) // it exits on an error
	rig.RunOnHost("rivals", b.run)
}

func (b *bench) run(ctx context.Context, dir string) error {
	b.dir, b.server = dir, rig.NewServer(b.binary, dir, "--hosted", registry, "--log-level", "warn")
	b.server.Config = "access: {open: true}"
	if err := b.server.Start(ctx); err != nil {
		return err
	}
	defer b.server.Kill()
	b.table = rig.NewTable(os.Stdout, "job", "other tool", "tidepool", "other", "ratio")
	for _, job := range []func(context.Context) error{
		b.export("50 small images", 50, 12<<10), b.export("400 MiB", 1, 400<<20),
		b.push("200 small images", 200, 12<<10), b.push("100 MiB", 1, 100<<20), b.deleteTag,
	} {
		if err := job(ctx); err != nil {
			return err
		}
	}
	return nil
}

// compare measures tidepool and then the other tool, several times, and prints their medians.
func (b *bench) compare(job, tool, format string, ours, theirs func() (float64, error)) error {
	var results [2][]float64
	for range max(1, b.reps) {
		for side, measure := range []func() (float64, error){ours, theirs} {
			result, err := measure()
			if err != nil {
				return fmt.Errorf("%s: %w", job, err)
			}
			results[side] = append(results[side], result)
		}
	}
	own, other := netns.Median(results[0]), netns.Median(results[1])
	b.table.Row(job, tool, fmt.Sprintf(format, own), fmt.Sprintf(format, other), fmt.Sprintf("%.2f", own/other))
	return nil
}

// pushImages pushes new images of a size, with three layers each, and returns their tags.
func (b *bench) pushImages(ctx context.Context, address, repo string, images int, size int64) (tags []string, err error) {
	for range images {
		b.seed++
		layer := origintest.Layer{Size: size / 3, Form: origintest.Raw}
		spec := origintest.Spec{Seed: b.seed, Layers: []origintest.Layer{layer, layer, layer}}
		tags = append(tags, fmt.Sprint("v", b.seed))
		if err := origintest.Build(spec).Push(ctx, "http://"+address, registry+"/"+repo, tags[len(tags)-1]); err != nil {
			return nil, err
		}
	}
	return tags, nil
}

// cpuOf runs a command and returns its CPU time in seconds.
func (b *bench) cpuOf(ctx context.Context, program string, args ...string) (float64, error) {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = programtest.Environment(b.dir)
	if out, err := cmd.CombinedOutput(); err != nil {
		return 0, fmt.Errorf("%s: %w: %.500s", program, err, out)
	}
	return (cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds(), nil
}

// export compares the CPU time of the two commands.
func (b *bench) export(what string, images int, size int64) func(context.Context) error {
	return func(ctx context.Context) error {
		tags, err := b.pushImages(ctx, b.server.Listen, "exported", images, size)
		if err != nil {
			return err
		}
		file := filepath.Join(b.dir, "bundle.tar")
		ours, theirs := []string{"export", "--from", b.server.Registry.URL, "-o", file}, []string{"pull"}
		for _, tag := range tags {
			ours, theirs = append(ours, registry+"/exported:"+tag), append(theirs, b.server.Listen+"/"+registry+"/exported:"+tag)
		}
		afresh := func(program string, args []string) func() (float64, error) {
			return func() (float64, error) {
				seconds, err := b.cpuOf(ctx, program, args...)
				return seconds, cmp.Or(err, os.Remove(file))
			}
		}
		return b.compare("export of "+what, "crane pull", "%.3f s", afresh(b.server.Binary, ours), afresh("crane", append(theirs, file)))
	}
}

// push compares the CPU time of the two servers.
func (b *bench) push(what string, images int, size int64) func(context.Context) error {
	return func(ctx context.Context) error {
		program, err := rig.Installed("registry", "docker-registry")
		if err != nil {
			return err
		}
		address, rival, err := rig.Rival{Dir: b.dir}.Start(ctx, func(r rig.Rival) (*exec.Cmd, error) { return r.Distribution(program, rig.OnDisk) })
		if err != nil {
			return err
		}
		defer rival.Kill()
		at := func(address string, cpuTime func() (time.Duration, error)) func() (float64, error) {
			return func() (float64, error) {
				before, _ := cpuTime() // the second call reports a server that has ended
				_, failed := b.pushImages(ctx, address, "pushed", images, size)
				after, err := cpuTime()
				return (after - before).Seconds(), cmp.Or(failed, err)
			}
		}
		return b.compare("push of "+what, filepath.Base(program), "%.2f s",
			at(b.server.Listen, b.server.CPUTime), at(address, netns.Process{Cmd: rival.Cmd}.ProcessorTime))
	}
}

// deleteTag compares the numbers of requests.
func (b *bench) deleteTag(ctx context.Context) error {
	tags, err := b.pushImages(ctx, b.server.Listen, "deleted", 500+2*b.reps, 12<<10)
	if err != nil {
		return err
	}
	var requests atomic.Int64
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: b.server.Listen})
	counter := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		forward.ServeHTTP(w, r)
	}))
	defer counter.Close()
	counted := func(prefix, program string, args ...string) func() (float64, error) {
		return func() (float64, error) {
			_, err := b.cpuOf(ctx, program, append(args, prefix+registry+"/deleted:"+tags[0])...)
			tags = tags[1:]
			return float64(requests.Swap(0)), err
		}
	}
	return b.compare("delete of one tag among 500", "skopeo delete", "%.0f requests",
		counted("", b.server.Binary, "delete", "--yes", "--from", counter.URL),
		counted("docker://"+counter.Listener.Addr().String()+"/", "skopeo", "delete", "--tls-verify=false"))
}
