// Package stores measures what pushed images cost in one repository with 10,000 and with 100,000 tags: on a disk, in a bucket and on three
// members. It needs Linux, and is much quicker with TMPDIR on a tmpfs.
//
//	go run ./bench/scale stores
//	go run ./bench/scale stores -sites bucket -tags 1000,10000
//
// CPU time is that of the servers and the command, until the servers are idle again. Requests are those to the bucket and to the servers'
// client listeners. Bytes are all that the servers write to files and connections, and that the bucket sends. Memory is the peak of the
// largest server's anonymous memory. During a collection and a restart, another client pushes and pulls, whose costs are included.
package stores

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

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
)

// The kinds of sites.
const onDisk, inBucket, inCluster = "disk", "bucket", "cluster"

// minTags leaves each job its own images.
const minTags = 100

type options struct {
	binary, sites string
	sizes         []int
	jobs          regexp.Regexp
}

// Main runs the benchmark.
func Main(args []string) {
	o := options{sizes: []int{10_000, 100_000}}
	f := flag.NewFlagSet("stores", flag.ExitOnError)
	f.StringVar(&o.binary, "binary", "", "the tidepool to measure (default: build it)")
	f.StringVar(&o.sites, "sites", "disk,bucket,cluster", "where to measure")
	f.TextVar(&o.jobs, "jobs", regexp.MustCompile(""), "a regular `expression` that selects jobs by name")
	f.Func("tags", "the `sizes` of the repository (default 10000,100000)", func(text string) error {
		o.sizes = nil
		for size := range strings.SplitSeq(text, ",") {
			var tags int
			if _, err := fmt.Sscan(size, &tags); err != nil || tags < minTags {
				return fmt.Errorf("expected numbers of at least %d, such as 1000,10000", minTags)
			}
			o.sizes = append(o.sizes, tags)
		}
		return nil
	})
	_ = f.Parse(args) // it exits on an error
	rig.RunOnHost("stores", func(ctx context.Context, dir string) error { return o.run(ctx, dir, os.Stdout) })
}

// run prints a row for each job, site and size. A job that fails does not stop the others.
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
	table := rig.NewTable(out, "Site", "Tags", "Job", "CPU, ms", "Requests", "Of those lists", "KiB", "Memory, MiB", "Other client")
	for kind := range strings.SplitSeq(o.sites, ",") {
		if !slices.Contains([]string{onDisk, inBucket, inCluster}, kind) {
			return fmt.Errorf("-sites: %q is none of disk, bucket and cluster", kind)
		}
		for _, tags := range o.sizes {
			s := &site{kind: kind, tags: tags, binary: o.binary, dir: filepath.Join(dir, fmt.Sprint(kind, "-", tags))}
			if err := o.measureSite(ctx, s, table); err != nil {
				failures = errors.Join(failures, fmt.Errorf("%s with %d tags: %w", kind, tags, err))
			}
		}
	}
	return failures
}

func (o options) measureSite(ctx context.Context, s *site, table rig.Table) (failures error) {
	defer s.close()
	if err := s.open(ctx); err != nil {
		return err
	}
	for _, j := range jobs {
		if !o.jobs.MatchString(j.name) {
			continue
		}
		f, err := s.measure(ctx, j)
		if err != nil {
			failures = errors.Join(failures, fmt.Errorf("%s: %w", j.name, err))
			f.otherClient = "THE JOB FAILED; " + f.otherClient
		}
		n := float64(max(1, j.times))
		table.Rowf("%s | %d | %s | %.1f | %.0f | %.0f | %.0f | %.0f | %s", s.kind, s.tags, j.name, rig.Milliseconds(f.cpu)/n, f.requests/n, f.lists/n,
			f.bytes/1024/n, f.memory, f.otherClient)
	}
	return failures
}
