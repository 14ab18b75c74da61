package main

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"path/filepath"
	"slices"

	"github.com/tidepool-oci/tidepool/cache/content"
)

const (
	catalogLayers = 240
	catalogLayer  = 128 << 10
)

// copyCosts measures what copies cost in downloads, for three members in one zone and in three, beside earlier releases.
func copyCosts(ctx context.Context, o options, r *report) error {
	if len(o.earlier) == 0 {
		r.skip("the cost of copies, which needs -earlier BINARY")
		return nil
	}
	const members, requests = 3, 2400
	for _, o.zones = range []int{1, 3} {
		for _, w := range []struct{ exponent, disks float64 }{{0.7, 1.2}, {0.8, 0.5}, {0.9, 0.4}} {
			o.disk = int64(w.disks * catalogLayers * catalogLayer / members)
			trace := catalogRequests(requests, w.exponent)
			for _, binary := range append([]string{o.Binary}, o.earlier...) {
				c, err := replayOn(ctx, o, binary, members, trace, func(float64) int64 { return catalogLayer })
				if err != nil {
					return err
				}
				what := fmt.Sprintf("zones: %d, Zipf(%.1f), disks hold %.1f times the catalog, %s: bytes from the registry / pulled",
					o.zones, w.exponent, w.disks, filepath.Base(binary))
				r.add(figure{What: what, Members: members, Value: c.registry, Digits: 3,
					Note: fmt.Sprintf("between zones: %.3f; busiest member: %.2f", c.zones, c.busiest)})
			}
		}
	}
	return nil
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
		trace = append(trace, ask{repo: "catalog/app", kind: content.KindBlob, name: fmt.Sprint("layer", rank)})
	}
	return trace
}
