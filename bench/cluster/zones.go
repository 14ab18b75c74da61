package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// zoneCount is the number of zones. Member i is in zone i % zoneCount, and clients stay in theirs.
const zoneCount = 3

const crossZoneMetric = "tidepool_cluster_cross_zone_bytes_total"

// sum adds up a metric of all members.
func (p *pool) sum(metric string) (sum float64, err error) {
	for _, m := range p.members {
		all, err := programtest.Metrics(m.Admin)
		if err != nil {
			return 0, err
		}
		sum += all[metric]
	}
	return sum, nil
}

// repeats measures repeat pulls with room on the disks.
func repeats(ctx context.Context, o options, r *report) error {
	for _, n := range []int{3, 9} {
		if err := repeatsAcrossZones(ctx, o, r, n); err != nil {
			return err
		}
	}
	return repeatRate(ctx, o, r)
}

// repeatsAcrossZones has one member pull all images, then one member of each zone, and then all members.
func repeatsAcrossZones(ctx context.Context, o options, r *report, n int) error {
	p, err := startPool(ctx, o, n)
	if err != nil {
		return err
	}
	defer p.stop()
	images := corpus(p.origin, 40)
	var size float64
	for _, image := range images {
		size += float64(len(image.Manifest))
		for _, blob := range image.Blobs {
			size += float64(blob.Size)
		}
	}
	var crossed []float64 // after each phase
	for _, phase := range []struct {
		members int
		pause   time.Duration // for background copies
	}{{1, 0}, {0, 20 * time.Second}, {zoneCount, 3 * time.Second}, {n, 0}} {
		for _, m := range p.members[:phase.members] {
			for _, image := range images {
				if err := pull(ctx, m, image); err != nil {
					return err
				}
			}
		}
		_ = system.Sleep(ctx, phase.pause)
		sum, err := p.sum(crossZoneMetric)
		if err != nil {
			return err
		}
		crossed = append(crossed, sum)
	}
	r.add(figure{What: "repeat pulls: bytes between zones / pulled", Members: n, Value: (crossed[3] - crossed[2]) / size / float64(n),
		Digits: 3})
	distinct := float64(p.origin.Bytes(origintest.Blob))
	r.add(figure{What: "second copies: extra bytes between zones / distinct, if only one zone pulls", Members: n,
		Value: (crossed[1] - crossed[0]) / distinct, Digits: 2, Note: fmt.Sprintf("%.2f in all once every zone has pulled", crossed[3]/distinct)})
	return nil
}

// repeatRate alternates between a single server and one of three members.
func repeatRate(ctx context.Context, o options, r *report) error {
	var pools []*pool
	for _, n := range []int{1, 3} {
		p, err := startPool(ctx, o, n)
		if err != nil {
			return err
		}
		defer p.stop()
		pools = append(pools, p)
	}
	var ratios []float64
	for seed := range uint64(9) {
		layer := origintest.Synthetic(seed, 32<<20)
		for _, p := range pools {
			if _, err := p.members[0].Registry.Verify(ctx, hopPath(p.origin.PutBlob(hopRepo, layer)), layer.Digest()); err != nil {
				return err
			}
		}
		var took [2]time.Duration
		for i := range 40 {
			a, err := pools[i%2].members[0].Registry.Get(ctx, hopPath(layer))
			if err != nil {
				return err
			}
			took[i%2] += a.Took
		}
		ratios = append(ratios, float64(took[0])/float64(took[1]))
	}
	slices.Sort(ratios)
	r.add(figure{What: "repeat pulls: rate through one member / a single server", Members: 3, Value: median(ratios), Digits: 2,
		Note: fmt.Sprintf("%.2f to %.2f for nine layers", ratios[0], ratios[len(ratios)-1])})
	return nil
}
