package main

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const (
	catalogLayers = 240
	catalogLayer  = 128 << 10
)

// copyCosts measures what copies cost in downloads, for three members in one zone and in three.
func copyCosts(ctx context.Context, o options, r *report) error {
	const members, requests = 3, 2400
	for _, o.zones = range []int{1, 3} {
		for _, w := range []struct{ exponent, disks float64 }{{0.7, 1.2}, {0.8, 0.5}, {0.9, 0.4}} {
			o.disk = int64(w.disks * catalogLayers * catalogLayer / members)
			downloaded, crossed, err := replay(ctx, o, members, catalogRequests(requests, w.exponent))
			if err != nil {
				return err
			}
			what := fmt.Sprintf("zones: %d, Zipf(%.1f), disks hold %.1f times the catalog: bytes from the registry / pulled",
				o.zones, w.exponent, w.disks)
			r.add(figure{What: what, Members: members, Value: downloaded, Digits: 3, Note: fmt.Sprintf("between zones: %.3f", crossed)})
		}
	}
	return nil
}

// replay sends each request to a random one of n members. It returns the shares of the pulled bytes that came from the registry, and
// that crossed zones. The first third of the requests only warms the cache.
func replay(ctx context.Context, o options, n int, trace []ask) (downloaded, crossed float64, err error) {
	p, err := startPool(ctx, o, n)
	if err != nil {
		return 0, 0, err
	}
	defer p.stop()
	random := rand.New(rand.NewPCG(1, 1))
	warmup := len(trace) / 3
	var crossedBefore float64
	for i, x := range stock(p.origin, trace, func(float64) int64 { return catalogLayer }) {
		if i == warmup {
			p.origin.Forget()
			if crossedBefore, err = p.sum(crossZoneMetric); err != nil {
				return 0, 0, err
			}
		}
		if _, err := p.members[random.IntN(n)].Registry.Verify(ctx, x.path, x.content.Digest()); err != nil {
			return 0, 0, err
		}
	}
	crossed, err = p.sum(crossZoneMetric)
	pulled := float64(len(trace)-warmup) * catalogLayer
	return float64(p.origin.Bytes(origintest.Blob)) / pulled, (crossed - crossedBefore) / pulled, err
}

// catalogRequests returns n requests for the layers of the catalog, whose popularity follows Zipf's law.
func catalogRequests(n int, exponent float64) (trace []ask) {
	var sums []float64
	total := 0.0
	for rank := range catalogLayers {
		total += math.Pow(float64(rank+1), -exponent)
		sums = append(sums, total)
	}
	random := rand.New(rand.NewPCG(5, 6))
	for range n {
		rank, _ := slices.BinarySearch(sums, random.Float64()*total)
		trace = append(trace, ask{repo: "catalog/app", name: fmt.Sprint("layer", rank)})
	}
	return trace
}
