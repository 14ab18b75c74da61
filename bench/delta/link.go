package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"io"
	"os"

	"github.com/tidepool-oci/tidepool/bench/netns"
)

type linkOptions struct {
	netns.Options
	month, fetch string
	mbit         int
}

// linkMain measures a month of updates at a site behind a slow link.
func linkMain(args []string) {
	var o linkOptions
	f := flag.NewFlagSet("link", flag.ExitOnError)
	o.AddFlags(f)
	f.StringVar(&o.month, "month", "", "directory in which to make and keep the layers of a month")
	f.StringVar(&o.fetch, "fetch", "auto,wait", "values of deltas.fetch with which the month is measured")
	f.IntVar(&o.mbit, "mbit", 10, "rate of each site's link in Mbit/s")
	_ = f.Parse(args) // it exits on an error
	b := netns.Bench{Name: "link", Options: &o.Options, Build: true}
	if o.month == "" || o.mbit < 1 || f.NArg() > 0 {
		b.Misused(errors.New("give -month DIR, and a rate of 1 or more"))
	}
	makeLayers(b, "bench/delta/link-month.sh", o.month)
	b.Main(func(ctx context.Context) error {
		if !o.Inside {
			return errors.New("it changes the network, so it needs a namespace of its own")
		}
		return measureMonth(ctx, o)
	})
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
