package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/bench/netns"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const weeks = 4

// service is an image of two layers, which link-month.sh makes: a base and its own.
type service struct {
	name, base string
	firstWeek  int
	byDigest   bool
}

// services are pulled in this order. So a new one is the first to bring the week's version of its base.
var services = []service{
	{"curl", "full", 2, false}, {"chat", "minimal", 3, true},
	{"nginx", "full", 0, false}, {"python", "full", 0, true}, {"git", "full", 0, false}, {"api", "full", 0, true},
	{"redis", "minimal", 0, false}, {"psql", "minimal", 0, true}, {"worker", "minimal", 0, false}, {"shop", "minimal", 0, true},
}

// image returns a service's image in a week. Those on the minimal base are compressed by zstd, as hardened images are.
func (s service) image(dir string, week int) (*origintest.Image, error) {
	var layers [][]byte
	for _, name := range []string{s.base, s.name} {
		layer, err := cachedLayer(filepath.Join(dir, name, fmt.Sprint(week, ".tar")), s.base == "minimal")
		if err != nil {
			return nil, err
		}
		layers = append(layers, layer)
	}
	return origintest.ImageOf(layers...), nil
}

// cachedLayer compresses a tar file as BuildKit does, and keeps the result beside it for later runs.
func cachedLayer(tar string, isZstd bool) ([]byte, error) {
	if layer, err := os.ReadFile(tar + ".layer"); err == nil {
		return layer, nil
	}
	compress := goGzip
	if isZstd {
		compress = goZstd
	}
	layer, err := readCompressed(tar, compress)
	if err != nil {
		return nil, err
	}
	return layer, os.WriteFile(tar+".layer", layer, 0o600)
}

// monthResult has the sizes of the layers that were new after the first week, and what the link has carried for them.
type monthResult struct {
	withBase, withoutBase, bytes int64
	took                         time.Duration
}

func measureMonth(ctx context.Context, o linkOptions) error {
	fmt.Printf("A month of %d services over %d Mbit/s; %s, %s.\n\n", len(services), o.mbit, netns.CPU(), netns.Kernel())
	table := rig.NewTable(os.Stdout, "deltas.fetch", "new layers", "of these without a possible base", "on the link", "in % of all",
		"the others alone", "time")
	for n, fetch := range strings.Split(o.fetch, ",") {
		r, err := simulateMonth(ctx, o, n, fetch)
		if err != nil {
			return err
		}
		megabytes := func(bytes int64) string { return fmt.Sprintf("%.1f MB", float64(bytes)/1e6) }
		percent := func(part, of int64) string { return fmt.Sprintf("%.1f %%", 100*float64(part)/float64(of)) }
		table.Row(fetch, megabytes(r.withBase+r.withoutBase), megabytes(r.withoutBase), megabytes(r.bytes),
			percent(r.bytes, r.withBase+r.withoutBase), percent(r.bytes-r.withoutBase, r.withBase), r.took.Round(time.Second).String())
	}
	return nil
}

// simulateMonth starts a central cache and its only site, which gets the images of week 0 over a fast link, and the others over the slow one.
func simulateMonth(ctx context.Context, o linkOptions, n int, fetch string) (r monthResult, err error) {
	origin := origintest.New()
	stop, err := startCentralCache(ctx, o, fmt.Sprint("central", n), origin)
	if err != nil {
		return r, err
	}
	defer stop()
	site, err := startSite(ctx, o, n, fetch)
	if err != nil {
		return r, err
	}
	defer site.close()
	seen := map[content.Digest]bool{}
	for week := 0; week <= weeks && err == nil; week++ {
		if week == 1 {
			r = monthResult{}
			err = site.slowDown(ctx, o.mbit)
		}
		for i := 0; i < len(services) && err == nil; i++ {
			if week >= services[i].firstWeek {
				err = r.deploy(ctx, o, origin, site, services[i], week, seen)
			}
		}
	}
	if err == nil {
		r.bytes, err = site.received()
	}
	return r, err
}

// deploy publishes a service's image of a week, and pulls it at the site.
func (r *monthResult) deploy(ctx context.Context, o linkOptions, origin *origintest.Origin, at *site, s service, week int,
	seen map[content.Digest]bool) error {
	img, err := s.image(o.month, week)
	if err != nil {
		return err
	}
	for i, layer := range img.Variants[0].Layers {
		switch {
		case seen[layer.Digest]:
		case i > 0 && week == s.firstWeek:
			r.withoutBase += layer.Size
		default:
			r.withBase += layer.Size
		}
		seen[layer.Digest] = true
	}
	tag := fmt.Sprint("1.", week)
	named := rig.Named("services/"+s.name, tag, img)
	if s.byDigest {
		tag = ""
		named.Reference = img.Top.Digest.String()
	}
	origin.Put(named.Repo, tag, img)
	began := time.Now()
	err = at.Registry.PullAsDocker(ctx, named)
	r.took += time.Since(began)
	return err
}
