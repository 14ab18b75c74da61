package main

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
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

// fullDisks replays the blob requests of a trace on disks that hold only a part of them, beside an earlier release.
func fullDisks(ctx context.Context, o options, r *report) error {
	if o.trace == "" || len(o.earlier) == 0 {
		r.skip("full disks, which need -trace FILE and -earlier BINARY")
		return nil
	}
	trace, err := readTrace(o.trace, 400_000)
	if err != nil {
		return err
	}
	trace = slices.DeleteFunc(trace, func(a ask) bool { return a.kind != content.KindBlob })
	trace = trace[:min(len(trace), o.requests)]
	sizes := map[string]int64{}
	for _, a := range trace {
		sizes[a.name] = scaledSize(quantileOf(a.name))
	}
	var footprint int64
	for _, size := range sizes {
		footprint += size
	}
	for _, n := range []int{3, 30} {
		for _, percent := range []int64{5, 20, 100} {
			o.disk = footprint * percent / 100 / int64(n)
			now, err := replayOn(ctx, o, o.Binary, n, trace, scaledSize)
			if err != nil {
				return err
			}
			then, err := replayOn(ctx, o, o.earlier[0], n, trace, scaledSize)
			if err != nil {
				return err
			}
			compareCosts(r, fmt.Sprintf("disks hold %d %%: ", percent), n, now, then)
		}
	}
	return nil
}

// costs are per byte pulled, except for the busiest member's requests, which are relative to the mean.
type costs struct{ registry, zones, busiest float64 }

func compareCosts(r *report, prefix string, n int, now, then costs) {
	note := func(now, then float64) string { return fmt.Sprintf("%.3f vs. %.3f", now, then) }
	r.add(figure{What: prefix + "bytes between zones / previous release", Members: n, Value: now.zones / then.zones, Digits: 2,
		Note: note(now.zones, then.zones)})
	r.add(figure{What: prefix + "increase in upstream traffic", Members: n, Value: 100 * (now.registry - then.registry), Unit: "points",
		Digits: 1, Note: note(now.registry, then.registry)})
	r.add(figure{What: prefix + "load of the busiest member / previous release", Members: n, Value: now.busiest / then.busiest, Digits: 2,
		Note: note(now.busiest, then.busiest)})
}

// replayOn sends each request to a random member. The first third only warms the cache.
func replayOn(ctx context.Context, o options, binary string, n int, trace []ask, sizeAt func(float64) int64) (c costs, err error) {
	o.Binary = binary
	p, err := startPool(ctx, o, n)
	if err != nil {
		return c, err
	}
	defer p.stop()
	random := rand.New(rand.NewPCG(1, 1))
	zones := cmp.Or(o.zones, zoneCount)
	var pulled, viaOwner, warmup float64
	for i, x := range stock(p.origin, trace, sizeAt) {
		if i == len(trace)/3 {
			p.origin.Forget()
			if warmup, err = p.sum(crossZoneMetric); err != nil {
				return c, err
			}
		}
		at := random.IntN(n)
		a, err := p.members[at].Registry.Verify(ctx, x.path, x.content.Digest())
		if err != nil {
			return c, err
		}
		if i < len(trace)/3 {
			continue
		}
		pulled += float64(a.Size)
		isLocal := tierOf(a) == cache.FromMemory.String() || tierOf(a) == cache.FromDisk.String()
		if !isLocal && p.owner(x.ref)%zones != at%zones {
			viaOwner += float64(a.Size)
		}
	}
	crossed, err := p.sum(crossZoneMetric)
	if err != nil {
		return c, err
	}
	if crossed == 0 { // a release without the metric always asks the owner
		crossed = viaOwner
	}
	load, err := p.served()
	return costs{float64(p.origin.Bytes(origintest.Blob)) / pulled, (crossed - warmup) / pulled, unevenness(load)}, err
}
