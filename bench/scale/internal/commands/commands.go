// Package commands measures what the commands and the admin API's lists cost in a small and a large store. It needs Linux, and versitygw
// for the bucket. With TMPDIR on a tmpfs it is quicker, but does not count the bytes written.
//
//	go run ./bench/scale commands
//	go run ./bench/scale commands -sites server -jobs 'purge|pin' -images 200,2000 -stores /var/tmp/stores
//
// CPU time is that of the command and the servers, until they are idle again. Memory is the peak of their anonymous memory. Requests are
// those of the command, and those of the servers to the upstream, the bucket and, for content, each other. Bytes written are those of the
// servers and the bucket.
package commands

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
)

// The kinds of sites.
const oneServer, threeMembers, withBucket = "server", "cluster", "bucket"

// startupPerImage keeps the background work of a start, which has pauses, out of the first job.
const startupPerImage = 1500 * time.Microsecond

type options struct {
	binary, stores string
	sites          string
	small, large   int
	jobs           regexp.Regexp
}

// Main runs the benchmark.
func Main(args []string) {
	o := options{small: 1000, large: 10_000}
	f := flag.NewFlagSet("commands", flag.ExitOnError)
	f.StringVar(&o.binary, "binary", "", "the tidepool to measure (default: build it)")
	f.StringVar(&o.sites, "sites", "server,cluster,bucket", "where to measure: one server, three members, or one server with a bucket")
	f.StringVar(&o.stores, "stores", "", "a `directory` that keeps the filled stores for later runs")
	f.TextVar(&o.jobs, "jobs", regexp.MustCompile(""), "a regular `expression` that selects jobs by name")
	f.Func("images", "the `sizes` of the two stores (default 1000,10000)", func(text string) error {
		if _, err := fmt.Sscanf(text, "%d,%d", &o.small, &o.large); err != nil || o.small < minImages || o.large < o.small {
			return fmt.Errorf("expected two ascending numbers of at least %d, such as 200,2000", minImages)
		}
		return nil
	})
	_ = f.Parse(args) // it exits on an error
	rig.RunOnHost("commands", func(ctx context.Context, dir string) error { return o.run(ctx, dir, os.Stdout) })
}

// run prints a table for each kind of site. A job that fails does not stop the others.
func (o options) run(ctx context.Context, dir string, out io.Writer) (failures error) {
	var err error
	if o.binary == "" {
		o.binary, err = programtest.Binary()
	} else {
		o.binary, err = filepath.Abs(o.binary)
	}
	if err != nil {
		return err
	}
	for kind := range strings.SplitSeq(o.sites, ",") {
		if !slices.Contains([]string{oneServer, threeMembers, withBucket}, kind) {
			return fmt.Errorf("-sites: %q is none of server, cluster and bucket", kind)
		}
		small, err := o.measureSite(ctx, dir, kind, o.small)
		if err != nil {
			return err
		}
		large, err := o.measureSite(ctx, dir, kind, o.large)
		if err != nil {
			return err
		}
		fmt.Fprintf(out, "\n%s, with %d / %d images:\n\n", kind, o.small, o.large)
		table := rig.NewTable(out, "Job", "CPU, ms", "Ratio", "Of that the command", "Command's memory, MiB", "Servers' memory, MiB", "Requests",
			"Written, MiB")
		for i, a := range small {
			b := large[i]
			if err := errors.Join(a.err, b.err); err != nil {
				table.Row(a.job, "failed")
				failures = errors.Join(failures, fmt.Errorf("%s, %s: %w", kind, a.job, err))
				continue
			}
			table.Rowf("%s | %d / %d | %.1f | %d / %d | %.0f / %.0f | %.0f / %.0f | %d / %d | %.1f / %.1f", a.job,
				a.cpu.Milliseconds(), b.cpu.Milliseconds(), b.cpu.Seconds()/a.cpu.Seconds(), a.commandCPU.Milliseconds(), b.commandCPU.Milliseconds(),
				a.commandMemory, b.commandMemory, a.serverMemory, b.serverMemory, a.requests, b.requests, a.written/(1<<20), b.written/(1<<20))
		}
	}
	return failures
}

// measureSite runs the selected jobs, and those that they need, on a new site.
func (o options) measureSite(ctx context.Context, dir, kind string, images int) (all []figures, err error) {
	s := &site{kind: kind, images: images, binary: o.binary, dir: filepath.Join(dir, fmt.Sprint(kind, "-", images))}
	defer s.close()
	if err := s.open(ctx, o.stores); err != nil {
		return nil, fmt.Errorf("%s with %d images: %w", kind, images, err)
	}
	_ = system.Sleep(ctx, time.Duration(images)*startupPerImage) // an interrupt fails the first job
	s.awaitIdle(ctx, new(figures))
	isSelected := func(j job) bool { return o.jobs.MatchString(j.name) && (kind == oneServer || j.isRepeated) }
	for _, j := range jobs {
		isNeeded := slices.ContainsFunc(jobs, func(later job) bool { return slices.Contains(later.needs, j.name) && isSelected(later) })
		if !isSelected(j) && !isNeeded {
			continue
		}
		f, err := s.measure(ctx, j)
		if err != nil {
			return nil, fmt.Errorf("%s with %d images, %s: %w", kind, images, j.name, err)
		}
		fmt.Fprintf(os.Stderr, "%s with %d images, %s: %d ms of CPU time\n", kind, images, j.name, f.cpu.Milliseconds())
		if f.err != nil {
			fmt.Fprintln(os.Stderr, f.err)
		}
		if isSelected(j) {
			all = append(all, f)
		}
	}
	return all, nil
}
