package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/bench/netns"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

type linkOptions struct {
	netns.Options
	layers, month, fetch string
	mbit                 int
}

// linkMain measures updates at sites behind a slow link.
func linkMain(args []string) {
	var o linkOptions
	f := flag.NewFlagSet("link", flag.ExitOnError)
	o.AddFlags(f)
	f.StringVar(&o.layers, "layers", "", "directory with two versions of the layers, as old/*.tar and new/*.tar, or *.gz (see link-layers.sh)")
	f.StringVar(&o.month, "month", "", "directory in which to make and keep the layers of a month, in place of -layers")
	f.StringVar(&o.fetch, "fetch", "auto,wait", "values of deltas.fetch with which the month is measured")
	f.IntVar(&o.mbit, "mbit", 10, "rate of each site's link in Mbit/s")
	_ = f.Parse(args) // it exits on an error
	b := netns.Bench{Name: "link", Options: &o.Options, Build: true}
	if (o.layers == "") == (o.month == "") || o.mbit < 1 || f.NArg() > 0 {
		b.Misused(errors.New("give -layers DIR or -month DIR, and a rate of 1 or more"))
	}
	if o.month != "" {
		makeLayers(b, "bench/delta/link-month.sh", o.month)
	}
	b.Main(func(ctx context.Context) error {
		switch {
		case !o.Inside:
			return errors.New("it changes the network, so it needs a namespace of its own")
		case o.month != "":
			return measureMonth(ctx, o)
		}
		return measureUpdate(ctx, o)
	})
}

// readImage returns the image of the layers in a directory. It compresses plain tar files as Docker does.
func readImage(dir string) (*origintest.Image, error) {
	var layers [][]byte
	for _, kind := range []struct{ pattern, compressor string }{{"*.tar", "go"}, {"*.gz", "none"}} {
		files, _ := filepath.Glob(filepath.Join(dir, kind.pattern)) // fails only for a malformed pattern
		for _, file := range files {
			layer, err := readCompressed(file, compressors[kind.compressor])
			if err != nil {
				return nil, err
			}
			layers = append(layers, layer)
		}
	}
	if len(layers) == 0 {
		return nil, fmt.Errorf("%s has no layers", dir)
	}
	return origintest.ImageOf(layers...), nil
}

func readCompressed(file string, compress func(io.Writer, *os.File) error) ([]byte, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var layer bytes.Buffer
	err = compress(&layer, f)
	return layer.Bytes(), err
}

// measureUpdate times one update at three sites. The central cache has not seen the update before the first site requests it.
func measureUpdate(ctx context.Context, o linkOptions) error {
	const repo = "library/service"
	old, oldErr := readImage(filepath.Join(o.layers, "old"))
	updated, err := readImage(filepath.Join(o.layers, "new"))
	if err := errors.Join(oldErr, err); err != nil {
		return err
	}
	origin := origintest.New()
	origin.Put(repo, "1.3", old)
	origin.Put(repo, "1.4", updated)
	stop, err := startCentralCache(ctx, o, "central", origin)
	if err != nil {
		return err
	}
	defer stop()

	var results []transfer
	for n, fetch := range []string{"auto", "auto", "never"} {
		r, err := updateSite(ctx, o, n, fetch, rig.Named(repo, "1.3", old), rig.Named(repo, "1.4", updated))
		if err != nil {
			return err
		}
		results = append(results, r)
	}
	fmt.Printf("An update of %.1f MB over %d Mbit/s; %s, %s.\n\n", float64(updated.Size())/1e6, o.mbit, netns.CPU(), netns.Kernel())
	table := rig.NewTable(os.Stdout, "site", "on the link", "until the client has it", "times faster")
	for i, name := range []string{"the first", "the next", "without deltas"} {
		r := results[i]
		table.Rowf("%s | %.1f MB | %.1f s | %.1f", name, float64(r.bytes)/1e6, r.took.Seconds(), results[2].took.Seconds()/r.took.Seconds())
	}
	return nil
}

// transfer is what pulls over the slow link have cost.
type transfer struct {
	bytes int64
	took  time.Duration
}

// updateSite gives a new site the old image over a fast link, and measures the pull of the updated one over the slow link.
func updateSite(ctx context.Context, o linkOptions, n int, fetch string, old, updated rig.Image) (r transfer, err error) {
	s, err := startSite(ctx, o, n, fetch)
	if err != nil {
		return r, err
	}
	defer s.close()
	if err := s.Registry.PullAsDocker(ctx, old); err != nil {
		return r, err
	}
	if err := s.slowDown(ctx, o.mbit); err != nil {
		return r, err
	}
	began := time.Now()
	if err := s.Registry.PullAsDocker(ctx, updated); err != nil {
		return r, err
	}
	r.took = time.Since(began)
	r.bytes, err = s.received()
	return r, err
}
