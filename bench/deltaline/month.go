package main

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/tidepool-oci/tidepool/bench/netns"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const weeks = 4

// service is an image of two layers, which month.sh makes: a base and its own.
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
		layer, err := compressed(filepath.Join(dir, name, fmt.Sprint(week, ".tar")), s.base == "minimal")
		if err != nil {
			return nil, err
		}
		layers = append(layers, layer)
	}
	return origintest.ImageOf(layers...), nil
}

// compressed returns a tar as BuildKit compresses it. The result is kept beside it.
func compressed(tar string, isZstd bool) ([]byte, error) {
	if layer, err := os.ReadFile(tar + ".layer"); err == nil {
		return layer, nil
	}
	data, err := os.ReadFile(tar)
	if err != nil {
		return nil, err
	}
	var layer bytes.Buffer // neither it nor the compressors fail
	if isZstd {
		w, _ := zstd.NewWriter(&layer)
		_, _ = w.Write(data)
		_ = w.Close()
	} else {
		w := gzip.NewWriter(&layer)
		_, _ = w.Write(data)
		_ = w.Close()
	}
	return layer.Bytes(), os.WriteFile(tar+".layer", layer.Bytes(), 0o600)
}

func makeMonth(dir string) error {
	script := exec.Command("bench/deltaline/month.sh", dir)
	script.Stdout, script.Stderr = os.Stderr, os.Stderr
	return script.Run()
}

// monthResult has the sizes of the layers that were new after the first week, and what the link has carried for them.
type monthResult struct {
	result
	withBase, withoutBase int64
}

func measureMonth(ctx context.Context, o options) error {
	fmt.Printf("A month of %d services over %d Mbit/s; %s, %s.\n\n", len(services), o.mbit, netns.CPU(), netns.Kernel())
	netns.Row(os.Stdout, "deltas.fetch", "new layers", "of these without a possible base", "on the link", "in % of all", "the others alone", "time")
	netns.Row(os.Stdout, "---", "---", "---", "---", "---", "---", "---")
	for n, fetch := range strings.Split(o.fetch, ",") {
		r, err := liveMonth(ctx, o, n, fetch)
		if err != nil {
			return err
		}
		megabytes := func(bytes int64) string { return fmt.Sprintf("%.1f MB", float64(bytes)/1e6) }
		percent := func(part, of int64) string { return fmt.Sprintf("%.1f %%", 100*float64(part)/float64(of)) }
		netns.Row(os.Stdout, fetch, megabytes(r.withBase+r.withoutBase), megabytes(r.withoutBase), megabytes(r.bytes),
			percent(r.bytes, r.withBase+r.withoutBase), percent(r.bytes-r.withoutBase, r.withBase), r.took.Round(time.Second).String())
	}
	return nil
}

// liveMonth starts a central cache and its only site, which gets the images of week 0 over a fast link, and the others over the slow one.
func liveMonth(ctx context.Context, o options, n int, fetch string) (r monthResult, err error) {
	origin := origintest.New()
	stop, err := startCentre(ctx, o, fmt.Sprint("centre", n), origin)
	if err != nil {
		return r, err
	}
	defer stop()
	site, err := newSite(ctx, o, n, fetch)
	defer site.close()
	seen := map[content.Digest]bool{}
	for week := 0; week <= weeks && err == nil; week++ {
		if week == 1 {
			r, err = monthResult{}, site.slowDown(ctx, o.mbit)
		}
		for i := 0; i < len(services) && err == nil; i++ {
			if week >= services[i].firstWeek {
				err = r.deploy(ctx, o, origin, site, services[i], week, seen)
			}
		}
	}
	if err == nil {
		r.bytes, err = site.carried()
	}
	return r, err
}

// deploy publishes a service's image of a week, and pulls it at the site.
func (r *monthResult) deploy(ctx context.Context, o options, origin *origintest.Origin, at *site, s service, week int, seen map[content.Digest]bool) error {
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
	repo, tag := "services/"+s.name, fmt.Sprint("1.", week)
	name := tag
	if s.byDigest {
		tag, name = "", img.Top.Digest.String()
	}
	origin.Put(repo, tag, img)
	began := time.Now()
	err = pull(ctx, at.Listen, repo, name, img)
	r.took += time.Since(began)
	return err
}
