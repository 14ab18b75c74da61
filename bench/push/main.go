// Command push measures how long registries take to accept a large layer, each in turn, on the same machine and disk.
//
//	go run ./bench/push                            # 1 GiB, five times each
//	go run ./bench/push -size 256 -reps 3
//	go run ./bench/push -registry ~/go/bin/registry
//	go run ./bench/push -versitygw ~/go/bin/versitygw  # images of six layers in a bucket
//
// The other registry is distribution: go install github.com/distribution/distribution/v3/cmd/registry@v3.1.2, or Debian's
// docker-registry.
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
	"time"

	"golang.org/x/sys/unix"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/bench/netns"
)

type options struct {
	netns.Options
	size     int64 // of the layer, in bytes
	reps     int
	registry string // the program of distribution

	versitygw string        // the program of an object storage; "": registries have disks
	roundTrip time.Duration // to the object storage, besides 0
	output    string
}

func main() {
	var o options
	f := flag.NewFlagSet("push", flag.ContinueOnError)
	mib := f.Int64("size", 0, "size of a layer in MiB (default 1024, or 8 with a bucket)")
	f.IntVar(&o.reps, "reps", 5, "how often each registry takes a layer; medians are printed")
	f.StringVar(&o.registry, "registry", "", "the program of distribution (registry or docker-registry in PATH)")
	f.StringVar(&o.versitygw, "versitygw", "", "the program of versitygw: measure images in a bucket")
	f.DurationVar(&o.roundTrip, "round-trip", 20*time.Millisecond, "distance of the bucket, for a second measurement")
	netns.AddOutput(f, &o.output)
	o.AddFlags(f)
	err := f.Parse(os.Args[1:])
	measure := run
	if *mib == 0 {
		*mib = 1024
		if o.versitygw != "" {
			*mib = 8
		}
	}
	if o.versitygw != "" {
		measure = runInBucket
	}
	o.size = *mib << 20
	if err == nil && (o.size < 1<<20 || o.reps < 1) {
		err = errors.New("-size and -reps must be at least 1")
	}
	if err == nil && o.registry == "" {
		if o.registry, err = rig.Installed("registry", "docker-registry"); err != nil {
			err = fmt.Errorf("%w: specify distribution's binary with -registry", err)
		}
	}
	b := netns.Bench{Name: "push", Options: &o.Options, Build: true}
	if err != nil {
		b.Misused(err)
	}
	b.Main(func(ctx context.Context) error { return measure(ctx, o) })
}

// report is what is printed.
type report struct {
	Schema  int                  `json:"schema"`
	MiB     int64                `json:"size_mib"`
	Seconds map[string][]float64 `json:"seconds"` // of each push, by registry
}

func run(ctx context.Context, o options) error {
	tidepool, err := startTidepool(ctx, o, "tidepool", "")
	if err != nil {
		return err
	}
	defer tidepool.stop()
	distribution, err := startDistribution(ctx, o, filepath.Base(o.registry), rig.OnDisk)
	if err != nil {
		return err
	}
	defer distribution.stop()
	servers := []*server{tidepool, distribution}
	r := report{Schema: 1, MiB: o.size >> 20, Seconds: map[string][]float64{}}
	for rep := range o.reps {
		l := newLayer(uint64(rep+1), o.size)
		for i := range servers {
			s := servers[(i+rep)%len(servers)]
			fmt.Fprintf(os.Stderr, "%s, %d of %d\n", s.name, rep+1, o.reps)
			unix.Sync() // nobody is to pay for what another left to be written
			took, err := s.push(ctx, l)
			if err != nil {
				return fmt.Errorf("%s: %w", s.name, err)
			}
			r.Seconds[s.name] = append(r.Seconds[s.name], took.Seconds())
		}
	}
	return netns.Deliver(r, func(w io.Writer) { r.table(w, servers) }, o.output, "")
}

func (r report) table(w io.Writer, servers []*server) {
	table := rig.NewTable(w, "registry", fmt.Sprintf("%d MiB layer, s", r.MiB), "range", "MB/s")
	for _, s := range servers {
		all := slices.Sorted(slices.Values(r.Seconds[s.name]))
		table.Row(s.name, fmt.Sprintf("%.2f", netns.Median(all)), fmt.Sprintf("%.2f–%.2f", all[0], all[len(all)-1]),
			fmt.Sprintf("%.0f", float64(r.MiB<<20)/1e6/netns.Median(all)))
	}
	fmt.Fprintf(w, "\n%s is %.2f times as fast as %s.\n", servers[0].name,
		netns.Median(r.Seconds[servers[1].name])/netns.Median(r.Seconds[servers[0].name]), servers[1].name)
}
