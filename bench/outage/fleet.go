package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const (
	workloads, bases = 20, 3
	week             = 2200 * time.Millisecond // longer than any cache keeps a tag, if it counts whole seconds
)

var architectures = []string{"amd64", "arm64"}

// fleet is four nodes, three of them amd64, that run twenty images. Each image has a shared base and two layers of its own.
type fleet struct {
	origin   *origintest.Origin
	caches   []string
	random   *rand.Rand
	nodes    []*node
	versions [workloads]int
	parts    [workloads][]content.Digest // of the current version
}

// node requests only what it lacks, as containerd does.
type node struct {
	architecture string
	client       rig.Client
	has          map[content.Digest]bool
}

func newFleet(origin *origintest.Origin, caches []string, seed uint64) *fleet {
	f := &fleet{origin: origin, caches: caches, random: rand.New(rand.NewPCG(seed, 0))}
	for i := range 4 {
		f.nodes = append(f.nodes, f.newNode(i, architectures[i/3]))
	}
	return f
}

// newNode returns a node with an address of its own.
func (f *fleet) newNode(i int, architecture string) *node {
	dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 1, byte(i+1))}}
	return &node{architecture: architecture, has: map[content.Digest]bool{}, client: rig.Client{
		URL: "http://" + f.caches[i%len(f.caches)], Transport: http.Transport{DialContext: dialer.DialContext}, Timeout: 30 * time.Second,
		Header: http.Header{"User-Agent": {"containerd/v2.1.4"}, "Accept": {content.TypeIndex, content.TypeImage}},
	}}
}

func repoOf(i int) string { return fmt.Sprintf("team%d/app%d", i%4, i) }

// isOld reports whether a workload ran before the cache was installed.
func isOld(i int) bool { return i%2 == 0 }

// nodesOf returns the nodes that run a workload. The first two nodes were added together with the cache.
func (f *fleet) nodesOf(i int) []*node {
	if isOld(i) {
		return f.nodes[2:]
	}
	return f.nodes
}

// publish moves a tag to a new version.
func (f *fleet) publish(i int) {
	f.versions[i]++
	var entries []content.Descriptor
	f.parts[i] = nil
	for _, architecture := range architectures {
		layer := func(what ...any) []byte { return bytes.Repeat(fmt.Appendln(nil, architecture, what), 1000) }
		image := origintest.ImageOf(layer("base", i%bases), layer("libraries", i), layer("application", i, f.versions[i]))
		f.origin.Put(repoOf(i), "", image)
		entries = append(entries, content.Descriptor{MediaType: image.Top.MediaType, Digest: image.Top.Digest, Size: image.Top.Size,
			Platform: &content.Platform{OS: "linux", Architecture: architecture}})
		for _, part := range slices.Concat(image.Manifests, image.Blobs) {
			f.parts[i] = append(f.parts[i], part.Digest)
		}
	}
	index, _ := json.Marshal(content.NewIndex(entries)) // it has only texts and numbers
	f.parts[i] = append(f.parts[i], f.origin.PutManifest(repoOf(i), "1", content.TypeIndex, origintest.Bytes(index)).Digest())
}

// liveMonth deploys the images, half of which the nodes had before the cache. Then each week 40% of the workloads restart, a quarter of
// the tags move, and a poller asks for all of them.
func (f *fleet) liveMonth(ctx context.Context) error {
	for i := range workloads {
		f.publish(i)
		for _, d := range f.parts[i] {
			for _, n := range f.nodesOf(i) {
				n.has[d] = n.has[d] || isOld(i)
			}
		}
	}
	poller := f.newNode(8, "")
	poller.client.Header.Set("User-Agent", "renovate/41")
	for w := range 5 {
		for i := range workloads {
			if w > 0 && f.random.IntN(5) >= 2 {
				continue
			}
			for _, n := range f.nodesOf(i) {
				if err := n.pull(ctx, repoOf(i)); err != nil {
					return fmt.Errorf("a pull fails while the registry works: %w", err)
				}
			}
		}
		for _, i := range f.random.Perm(workloads)[:min(w, 1)*workloads/4] {
			f.publish(i)
		}
		if err := system.Sleep(ctx, week); err != nil {
			return err
		}
		for i := range workloads {
			if err := poller.client.Send(ctx, http.MethodHead, rig.ManifestPath(repoOf(i), "1"), http.StatusOK); err != nil {
				return err
			}
		}
	}
	return nil
}

// pullOnNewNode returns how many images a new node gets at its first attempt.
func (f *fleet) pullOnNewNode(ctx context.Context) int {
	var pulled atomic.Int32
	var pulls sync.WaitGroup
	for i := range workloads {
		pulls.Go(func() {
			if f.newNode(9, architectures[0]).pull(ctx, repoOf(i)) == nil { // each by itself, so that a failure costs its time once
				pulled.Add(1)
			}
		})
	}
	pulls.Wait()
	return int(pulled.Load())
}

// slowestPull has a new node pull the images one per second, and returns the longest time that a successful pull took.
func (f *fleet) slowestPull(ctx context.Context) (slowest time.Duration) {
	for i := 0; i < workloads && system.Sleep(ctx, time.Second) == nil; i++ {
		began := time.Now()
		limited, cancel := context.WithTimeout(ctx, 5*time.Second)
		if f.newNode(9, architectures[0]).pull(limited, repoOf(i)) == nil {
			slowest = max(slowest, time.Since(began))
		}
		cancel()
	}
	return slowest
}

func (n *node) pull(ctx context.Context, repo string) error {
	res, err := n.client.Do(ctx, rig.Request{Method: http.MethodHead, Path: rig.ManifestPath(repo, "1")})
	if err != nil {
		return err
	}
	top, err := content.ParseDigest(res.Header.Get("Docker-Content-Digest"))
	if err != nil {
		return err
	}
	return n.fetch(ctx, repo, "manifests", top)
}

// fetch gets a part with all that it needs.
func (n *node) fetch(ctx context.Context, repo, kind string, d content.Digest) error {
	if n.has[d] {
		return nil
	}
	body, err := n.client.Read(ctx, "/v2/"+repo+"/"+kind+"/"+d.String())
	if err == nil && !d.Names(body) {
		err = fmt.Errorf("%s has other content", d)
	}
	var m content.Manifest
	if err == nil && kind == "manifests" {
		m, err = content.ReadManifest(body)
	}
	for _, entry := range m.Manifests {
		if err == nil && entry.Platform.Architecture == n.architecture {
			err = n.fetch(ctx, repo, "manifests", entry.Digest)
		}
	}
	for _, blob := range m.AllBlobs() {
		if err == nil {
			err = n.fetch(ctx, repo, "blobs", blob.Digest)
		}
	}
	n.has[d] = err == nil
	return err
}
