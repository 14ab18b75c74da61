package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// The loads in this file are the pulls of real clients, from servers as they are deployed: with TLS, tokens, access rules and logs.

const indexType = "application/vnd.oci.image.index.v1+json"

// The sizes of a config and its layers.
var (
	smallImage    = []int64{2 << 10, 4 << 10, 32 << 10, 256 << 10}
	ordinaryImage = []int64{8 << 10, 28 << 20, 40 << 20, 2 << 20, 1 << 10, 1 << 10}
	oneLayer      = []int64{32 << 20}
)

var (
	deployed     = setup{tls: true, deployed: true}
	deployedAged = setup{tls: true, deployed: true, aged: true}

	pullLoads = []load{
		wholePull("docker", "Docker's pull of a small image, 9 connections", docker, smallImage, 16, deployedAged),
		wholePull("docker", "the same by a single client", docker, smallImage, 1, deployedAged),
		wholePull("containerd", "containerd's pull of it, 5 connections", containerd, smallImage, 16, deployedAged),
		wholePull("requests", "its 9 requests on one connection", oneConnection, smallImage, 16, deployedAged),
		wholePull("members", "the same through 3 members", oneConnection, smallImage, 16, setup{tls: true, deployed: true, members: 3}),
		{key: "tags", name: "any of 1,000 tags, with an anonymous token", setup: deployedAged, metrics: hitMetrics, run: runManyTags},
		wholePull("large", "Docker's pull of a 70 MiB image", docker, ordinaryImage, 4, deployed),
		{key: "large", name: "a 32 MiB layer", setup: deployed, run: runLayer,
			metrics: []metric{{name: "rate", unit: "layers/s", digits: 1}, {name: "server's CPU time", unit: "ms/layer", digits: 1}}},
		{key: "latency", name: "a cached manifest beside 8 cold downloads", setup: deployed, fresh: true, run: runBesideDownloads,
			metrics: []metric{{name: "median", unit: "ms", digits: 1}, {name: "95th percentile", unit: "ms", digits: 1},
				{name: "the downloads' throughput", unit: "MB/s"}}},
	}
)

// wholePull has some nodes pull a cached image over and over. In a cluster, each pull goes to the next member.
func wholePull(key, name string, c realClient, sizes []int64, nodes int, how setup) load {
	return load{
		key: key, name: name, setup: how,
		metrics: []metric{{name: "rate", unit: "pulls/s", digits: 1}, {name: "server's CPU time", unit: "ms/pull", digits: 2}},
		run: func(_ context.Context, b *bench, s *server) ([]float64, error) {
			steps, err := b.stepsOf(sizes)
			if err != nil {
				return nil, err
			}
			members := s.cluster()
			return b.rate(s, c, nodes, time.Millisecond, func(n *node, turn int) error {
				n.server = members[turn%len(members)]
				return n.pull(steps)
			})
		},
	}
}

func runLayer(_ context.Context, b *bench, s *server) ([]float64, error) {
	steps, err := b.stepsOf(oneLayer)
	if err != nil {
		return nil, err
	}
	if err := containerd.at(s, 0, patience).pull(steps); err != nil { // zot knows no blob before its manifest
		return nil, err
	}
	return b.rate(s, containerd, 4, time.Millisecond, func(n *node, _ int) error { return n.fetch(steps[len(steps)-1]) })
}

func runManyTags(ctx context.Context, b *bench, s *server) ([]float64, error) {
	paths, err := b.requestTags(ctx, s, 1000)
	if err != nil {
		return nil, err
	}
	return b.rate(s, oneConnection, hitClients, time.Microsecond, func(n *node, turn int) error {
		if n.conn == nil {
			if err := n.logIn(); err != nil {
				return err
			}
		}
		return n.fetch(step{http.MethodGet, paths[turn%len(paths)], manifestSize})
	})
}

// rate repeats work on all nodes. It returns how often that happened per second, and the CPU time that it cost the server, in the given
// unit. An untimed round comes first, which fills the cache, and during which tidepool often saves when a new image was last used.
func (b *bench) rate(s *server, c realClient, count int, unit time.Duration, work func(n *node, turn int) error) ([]float64, error) {
	var nodes []*node
	for i := range count {
		nodes = append(nodes, c.at(s, i, 2*b.duration))
		defer nodes[i].hangUp()
	}
	round := func(length time.Duration) (float64, error) {
		var turns atomic.Int64
		var g errgroup.Group
		began := time.Now()
		for _, n := range nodes {
			g.Go(func() error {
				for {
					if err := work(n, int(turns.Add(1))); err != nil || time.Since(began) > length {
						return err
					}
				}
			})
		}
		err := g.Wait()
		return float64(turns.Load()), err
	}
	if _, err := round(b.duration / 2); err != nil {
		return nil, err
	}
	before := s.usage()
	done, err := round(b.duration)
	after := s.usage()
	return []float64{done / after.at.Sub(before.at).Seconds(), float64(after.cpu-before.cpu) / float64(unit) / done}, err
}

// stepsOf returns the requests that pull an image for one of its platforms. All contestants get the same image.
func (b *bench) stepsOf(sizes []int64) ([]step, error) {
	key := fmt.Sprint(sizes)
	if steps := b.steps[key]; steps != nil {
		return steps, nil
	}
	img, err := b.origin.publish(sizes...)
	if err != nil {
		return nil, err
	}
	manifest := manifestOf(img...)
	index := fmt.Appendf(nil, `{"schemaVersion":2,"mediaType":%q,"manifests":[{"mediaType":%q,"digest":"%s","size":%d,`+
		`"platform":{"architecture":"amd64","os":"linux"}}]}`, indexType, manifestType, content.Sum(manifest), len(manifest))
	tag := tagOf(img) + "-index"
	steps := []step{
		{http.MethodHead, repo + "/manifests/" + tag, len(index)},
		{http.MethodGet, repo + "/manifests/" + b.origin.tag(tag, index), len(index)},
		{http.MethodGet, repo + "/manifests/" + content.Sum(manifest).String(), len(manifest)},
	}
	for _, layer := range img {
		steps = append(steps, step{http.MethodGet, layer.path(), int(layer.size)})
	}
	b.steps[key] = steps
	return steps, nil
}

// runBesideDownloads times requests for a cached manifest while uncached layers keep all cores busy.
func runBesideDownloads(ctx context.Context, b *bench, s *server) ([]float64, error) {
	const downloads, interval = 8, 2 * time.Millisecond
	img, err := b.origin.publish(slices.Repeat([]int64{b.size / 2}, downloads)...)
	if err != nil {
		return nil, err
	}
	defer b.origin.drop(img...)
	unix.Sync()
	// With a thread for each goroutine, the kernel shares the cores out, and this program's own scheduler adds no delay.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(4 * downloads))
	probe := containerd.at(s, 0, patience)
	defer probe.hangUp()
	manifest := step{http.MethodGet, b.manifestByName(), manifestSize}
	if err := probe.fetch(manifest); err != nil {
		return nil, err
	}
	began := time.Now()
	pulled := make(chan error, 1)
	go func() { pulled <- s.pull(ctx, img) }()
	var waits []float64
	for err == nil && (len(pulled) == 0 || waits == nil) {
		time.Sleep(interval)
		sent := time.Now()
		err = probe.fetch(manifest)
		// A slow response also counts for the requests that would have been sent meanwhile.
		for wait := time.Since(sent); wait > 0; wait -= interval {
			waits = append(waits, ms(wait))
		}
	}
	if err := errors.Join(err, <-pulled); err != nil {
		return nil, err
	}
	slices.Sort(waits)
	return []float64{waits[len(waits)/2], waits[len(waits)*95/100], float64(downloads*b.size/2) / time.Since(began).Seconds() / 1e6}, nil
}
