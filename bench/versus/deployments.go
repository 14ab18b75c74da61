package main

import (
	"context"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/cache/base/system"
)

// These loads compare releases of tidepool, so other servers do not take part.
var (
	chain = load{key: "chain", name: "cold 2 MiB images through a site and a central cache", ours: true, fresh: true, run: runChain,
		metrics: []metric{timePerPull, requestsPerPull}}
	repeats = load{key: "cluster", name: "repeat pulls of 2 MiB images at 3 members", ours: true, run: runRepeats,
		metrics: []metric{timePerPull, requestsPerPull}}
	fullDisk = load{key: "full", name: "releases and one-off builds on a full disk", ours: true, run: runFullDisk,
		metrics: []metric{{name: "byte hit rate", unit: "%", digits: 1}, requestsPerPull}}
	idle = load{key: "idle", name: "idle, aged cache", ours: true, aged: true, run: runIdle,
		metrics: []metric{{name: "CPU time", unit: "ms/s", digits: 2}, {name: "memory", unit: "MiB"}, {name: "upstream requests"}}}

	timePerPull     = metric{name: "time", unit: "ms/pull", digits: 1}
	requestsPerPull = metric{name: "upstream requests", unit: "per pull", digits: 2}
)

func (b *bench) smallImages(n int) (all []image, err error) {
	for range n {
		img, err := b.origin.publish(20<<10, 300<<10, 1728<<10)
		if err != nil {
			return nil, err
		}
		all = append(all, img)
	}
	return all, nil
}

func (b *bench) dropAll(images []image) {
	for _, img := range images {
		b.origin.drop(img...)
	}
}

// sibling starts another instance of s, whose upstream requests count as those of s.
func (b *bench) sibling(ctx context.Context, s *server, origin string, flags ...string) (*server, error) {
	return launch(ctx, s.target, site{origin: origin, tidepool: s.tidepool, flags: flags}, b.Dir)
}

// timePulls pulls each image from each server, and returns the mean in milliseconds.
func timePulls(ctx context.Context, images []image, servers ...*server) (float64, error) {
	began := time.Now()
	for _, img := range images {
		for _, s := range servers {
			if err := s.pull(ctx, img); err != nil {
				return 0, err
			}
		}
	}
	return ms(time.Since(began)) / float64(len(images)*len(servers)), nil
}

// runChain pulls successive images of one repository, so the site has bases to propose for deltas.
func runChain(ctx context.Context, b *bench, central *server) ([]float64, error) {
	const pulls = 10
	images, err := b.smallImages(pulls)
	if err != nil {
		return nil, err
	}
	defer b.dropAll(images)
	edge, err := b.sibling(ctx, central, central.listen+"/v2/docker.io")
	if err != nil {
		return nil, err
	}
	defer edge.stop()
	before := central.requests.Load()
	took, err := timePulls(ctx, images, edge)
	return []float64{took, float64(central.requests.Load()-before) / pulls}, err
}

// runRepeats times the pulls after each member's first. The upstream requests include those of the first pulls.
func runRepeats(ctx context.Context, b *bench, s *server) ([]float64, error) {
	const size, distinct, rounds = 3, 8, 5
	images, err := b.smallImages(distinct)
	if err != nil {
		return nil, err
	}
	defer b.dropAll(images)
	dir, err := os.MkdirTemp(b.Dir, "cluster-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	var c rig.Cluster
	for i := range size {
		c = append(c, rig.NewServer(s.tidepool, filepath.Join(dir, rig.MemberName(i)),
			"--upstream", "docker.io="+s.originURL(), "--log-level", "warn"))
	}
	if err := c.Join(); err != nil {
		return nil, err
	}
	defer c.Kill()
	if err := c.Start(ctx); err != nil {
		return nil, err
	}
	var members []*server
	for _, m := range c {
		members = append(members, &server{listen: m.Listen})
	}
	before := s.requests.Load()
	if _, err := timePulls(ctx, images, members...); err != nil {
		return nil, err
	}
	took, err := timePulls(ctx, slices.Repeat(images, rounds), members...)
	return []float64{took, float64(s.requests.Load()-before) / (size * distinct * (rounds + 1))}, err
}

// runFullDisk pulls services that take half the disk and are rebuilt now and then. Every fourth pull is a one-off build. All runs make
// the same pulls.
func runFullDisk(ctx context.Context, b *bench, s *server) ([]float64, error) {
	const services, pulls, layerSize = 32, 800, 256 << 10
	small, err := b.sibling(ctx, s, s.origin, "--disk", smallDisk)
	if err != nil {
		return nil, err
	}
	defer small.stop()
	var all []image
	defer func() { b.dropAll(all) }()
	current := map[int]image{}
	random := rand.New(rand.NewPCG(1, 1))
	before := s.requests.Load()
	// New files cannot be evicted until their batch is synced. At full speed, one batch would take up most of this tiny disk.
	pace := time.NewTicker(max(b.duration/100, 1))
	defer pace.Stop()
	for i := range pulls {
		<-pace.C
		n := random.IntN(services)
		if i%4 == 0 {
			n = services + i
		}
		if current[n] == nil || random.IntN(10) == 0 {
			if current[n], err = b.origin.publish(layerSize); err != nil {
				return nil, err
			}
			all = append(all, current[n])
		}
		if err := small.pull(ctx, current[n]); err != nil {
			return nil, err
		}
	}
	var fetched int64
	for _, img := range all {
		fetched += img[0].sent.Load()
	}
	return []float64{100 - 100*float64(fetched)/(pulls*layerSize), float64(s.requests.Load()-before) / pulls}, nil
}

// usage is what a server has used up to some time.
type usage struct {
	at       time.Time
	cpu      time.Duration
	requests int64
}

func (s *server) usage() usage {
	u := usage{at: time.Now(), requests: s.requests.Load()}
	for _, member := range s.cluster() {
		u.cpu += cpuTime(member.pid())
	}
	return u
}

// runIdle reports the usage since the previous sample, which includes the other contestants' turns. No periodic job falls between samples.
func runIdle(ctx context.Context, b *bench, s *server) ([]float64, error) {
	before := s.idleSince
	if before.at.IsZero() {
		before = s.usage()
	}
	if err := system.Sleep(ctx, 15*b.duration/time.Duration(len(b.servers))); err != nil {
		return nil, err
	}
	now := s.usage()
	s.idleSince = now
	memory, err := anonymous(s.pid())
	return []float64{ms(now.cpu-before.cpu) / now.at.Sub(before.at).Seconds(), float64(memory) / (1 << 20), float64(now.requests - before.requests)}, err
}
