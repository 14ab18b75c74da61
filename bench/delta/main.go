// Delta measures the deltas of layers as updates make them: their size, and the CPU time and memory to make and to apply them.
// With -visit it measures the files of three monthly visits to an air-gapped site. Run it in the top directory of the source.
// It needs Linux, zstd, python3, what layers.sh needs, and 5 GB for the layers.
//
//	go run ./bench/delta -pairs base,node -compressors go,zlib
//	go run ./bench/delta -visit
//
// The subcommand link measures the traffic of four weekly updates at a site behind a slow link. It needs Linux, root, ip, tc, unshare and
// nsenter.
//
//	go run ./bench/delta link -month /tmp/month
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/bench/netns"
)

type options struct {
	netns.Options
	layers      string
	pairs       []string
	compressors []string
	images      []string
	reps        int
	visit       bool
}

func main() {
	if len(os.Args) > 1 && os.Args[1] == childWord {
		if err := child(os.Args[2:]); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	rig.Subcommands{"": sizesMain, "link": linkMain}.Main()
}

// sizesMain is the benchmark that runs without a subcommand.
func sizesMain(args []string) {
	o := options{compressors: []string{"go"}, pairs: pairNames, images: imageNames}
	o.AddFlags(flag.CommandLine)
	caches, _ := os.UserCacheDir()
	flag.StringVar(&o.layers, "layers", filepath.Join(cmp.Or(caches, os.TempDir()), "tidepool-bench-layers"), "directory that keeps the layers")
	choose(&o.pairs, "pairs", pairNames)
	choose(&o.compressors, "compressors", compressorNames)
	choose(&o.images, "images", imageNames)
	flag.IntVar(&o.reps, "reps", 3, "how often each delta is applied; the shortest time counts")
	flag.BoolVar(&o.visit, "visit", false, "measure three exports of -images with receipts, in place of -pairs")
	_ = flag.CommandLine.Parse(args) // it exits on an error
	b := netns.Bench{Name: "delta", Options: &o.Options, Build: o.visit}
	if o.reps < 1 || flag.NArg() > 0 {
		b.Misused(errors.New("it takes flags only, and -reps of 1 or more"))
	}
	makeLayers(b, "bench/delta/layers.sh", o.layers)
	b.Main(func(ctx context.Context) error {
		fmt.Printf("%s, %s.\n\n", netns.CPU(), netns.Kernel())
		if o.visit {
			return measureVisits(ctx, o)
		}
		return measurePairs(ctx, o)
	})
}

// makeLayers runs a script that downloads packages and builds layers from them. It does so before the benchmark leaves the host's network.
func makeLayers(b netns.Bench, script, dir string) {
	if b.Options.Inside {
		return
	}
	cmd := exec.Command(script, dir)
	cmd.Stdout = os.Stderr
	cmd.Stderr = os.Stderr
	if err := cmd.Run(); err != nil {
		b.Misused(fmt.Errorf("making the layers: %w", err))
	}
}

// choose adds a flag for some of the known names.
func choose(chosen *[]string, name string, known []string) {
	all := strings.Join(known, ",")
	flag.Func(name, "some of "+all+" (default "+strings.Join(*chosen, ",")+")", func(text string) error {
		*chosen = strings.Split(text, ",")
		if slices.ContainsFunc(*chosen, func(one string) bool { return !slices.Contains(known, one) }) {
			return errors.New("write some of " + all)
		}
		return nil
	})
}

func megabytes(bytes int64) string { return fmt.Sprintf("%.2f MB", float64(bytes)/1e6) }

// share returns a size, and which part of another it is.
func share(bytes, of int64) string {
	return fmt.Sprintf("%s, %.1f %%", megabytes(bytes), 100*float64(bytes)/float64(of))
}

func sizeOf(file string) (int64, error) {
	fi, err := os.Stat(file)
	if err != nil {
		return 0, err
	}
	return fi.Size(), nil
}
