// Deltaline measures how long the update of an image takes at sites behind a slow line, with deltas and without. The centre has not seen
// the update before the first site asks. It needs Linux, ip, tc, unshare and nsenter.
//
//	bench/deltaline/layers.sh /tmp/layers && go run ./bench/deltaline -layers /tmp/layers
//
// With -month it measures the bytes of a single site's updates in four weeks. Run that in the top directory of the source.
//
//	go run ./bench/deltaline -month /tmp/month
package main

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidepool-oci/tidepool/bench/netns"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/programtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

type options struct {
	netns.Options
	layers, month, fetch string
	mbit                 int
}

const repo = "library/service"

func main() {
	var o options
	o.AddFlags(flag.CommandLine)
	flag.StringVar(&o.layers, "layers", "", "directory with the layers of two versions, as old/*.tar and new/*.tar, or *.gz (layers.sh makes one)")
	flag.StringVar(&o.month, "month", "", "directory in which to make and keep the layers of a month, in place of -layers")
	flag.StringVar(&o.fetch, "fetch", "auto,wait", "values of deltas.fetch with which the month is measured")
	flag.IntVar(&o.mbit, "mbit", 10, "rate of each site's line in Mbit/s")
	flag.Parse()
	b := netns.Bench{Name: "deltaline", Options: &o.Options, Build: true}
	if (o.layers == "") == (o.month == "") || o.mbit < 1 || flag.NArg() > 0 {
		b.Misused(errors.New("give -layers DIR or -month DIR, and a rate of 1 or more"))
	}
	if o.month != "" && !o.Inside { // there is no network inside
		if err := makeMonth(o.month); err != nil {
			b.Misused(fmt.Errorf("making the layers: %w", err))
		}
	}
	b.Main(func(ctx context.Context) error { return measure(ctx, o) })
}

// readImage returns the image of the layers in a directory.
func readImage(dir string) (*origintest.Image, error) {
	tars, _ := filepath.Glob(filepath.Join(dir, "*.tar")) // fails only for a malformed pattern
	packed, _ := filepath.Glob(filepath.Join(dir, "*.gz"))
	var layers [][]byte
	for _, name := range append(tars, packed...) {
		data, err := os.ReadFile(name)
		if err != nil {
			return nil, err
		}
		if filepath.Ext(name) == ".tar" { // by Go's gzip, as docker does
			var layer bytes.Buffer // it does not fail
			w := gzip.NewWriter(&layer)
			_, _ = w.Write(data)
			_ = w.Close()
			data = layer.Bytes()
		}
		layers = append(layers, data)
	}
	if len(layers) == 0 {
		return nil, fmt.Errorf("%s has no layers", dir)
	}
	return origintest.ImageOf(layers...), nil
}

func measure(ctx context.Context, o options) error {
	if !o.Inside {
		return errors.New("it changes the network, so it runs only in one of its own")
	}
	if o.month != "" {
		return measureMonth(ctx, o)
	}
	old, err := readImage(filepath.Join(o.layers, "old"))
	if err != nil {
		return err
	}
	img, err := readImage(filepath.Join(o.layers, "new"))
	if err != nil {
		return err
	}
	origin := origintest.New()
	origin.Put(repo, "1.3", old)
	origin.Put(repo, "1.4", img)
	stop, err := startCentre(ctx, o, "centre", origin)
	if err != nil {
		return err
	}
	defer stop()

	var results []result
	for n, fetch := range []string{"auto", "auto", "never"} {
		r, err := update(ctx, o, n, fetch, old, img)
		if err != nil {
			return err
		}
		results = append(results, r)
	}
	fmt.Printf("An update of %.1f MB over %d Mbit/s; %s, %s.\n\n", float64(img.Size())/1e6, o.mbit, netns.CPU(), netns.Kernel())
	netns.Row(os.Stdout, "site", "on the line", "until the client has it", "times faster")
	netns.Row(os.Stdout, "---", "---", "---", "---")
	for i, name := range []string{"the first", "the next", "without deltas"} {
		r := results[i]
		netns.Row(os.Stdout, name, fmt.Sprintf("%.1f MB", float64(r.bytes)/1e6), fmt.Sprintf("%.1f s", r.took.Seconds()),
			fmt.Sprintf("%.1f", results[2].took.Seconds()/r.took.Seconds()))
	}
	return nil
}

// startCentre starts a registry, and a tidepool in front of it.
func startCentre(ctx context.Context, o options, dir string, origin *origintest.Origin) (stop func(), err error) {
	registry, err := origintest.Listen(origin, nil)
	if err != nil {
		return nil, err
	}
	centre := &programtest.Server{Binary: o.Binary, Dir: filepath.Join(o.Dir, dir), Listen: "0.0.0.0:" + port,
		Flags: []string{"--upstream", "docker.io=" + registry.URL}}
	if err := centre.Start(ctx); err != nil {
		registry.Close()
		return nil, err
	}
	return func() {
		_ = centre.Stop()
		registry.Close()
	}, nil
}

type result struct {
	bytes int64 // with the headers of packets
	took  time.Duration
}

// update gives a new site the old image over a fast line, and measures the pull of the new one over the slow line.
func update(ctx context.Context, o options, n int, fetch string, old, img *origintest.Image) (r result, err error) {
	s, err := newSite(ctx, o, n, fetch)
	defer s.close()
	if err == nil {
		err = pull(ctx, s.Listen, repo, "1.3", old)
	}
	if err == nil {
		err = s.slowDown(ctx, o.mbit)
	}
	if err != nil {
		return r, err
	}
	began := time.Now()
	if err := pull(ctx, s.Listen, repo, "1.4", img); err != nil {
		return r, err
	}
	r.took = time.Since(began)
	r.bytes, err = s.carried()
	return r, err
}

// pull fetches an image as docker does, three blobs at a time, and compares all bytes.
func pull(ctx context.Context, addr, repo, tag string, img *origintest.Image) error {
	get := func(path string, want origintest.Item) error {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+"/v2/"+repo+path, nil)
		if err != nil {
			return err
		}
		res, err := new(http.Transport).RoundTrip(req)
		if err != nil {
			return err
		}
		defer func() { _ = res.Body.Close() }()
		if res.StatusCode != http.StatusOK {
			text, _ := io.ReadAll(io.LimitReader(res.Body, 200))
			return fmt.Errorf("%s: %s: %s", path, res.Status, text)
		}
		return want.Content.Compare(res.Body, 0, want.Size)
	}
	if err := get("/manifests/"+tag, img.Top); err != nil {
		return err
	}
	var blobs errgroup.Group
	blobs.SetLimit(3)
	for _, b := range img.Blobs {
		blobs.Go(func() error { return get("/blobs/"+b.Digest.String(), b) })
	}
	return blobs.Wait()
}
