package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
)

const manifestType = "application/vnd.oci.image.manifest.v1+json"

// manifestSize is that of a small image's manifest, in bytes.
const manifestSize = 1024

// bench is the origin with what it holds, and the contestants before it.
type bench struct {
	options
	origin   *origin
	hot      *blob
	small    *blob
	oneOffs  []image
	hotTags  int                 // how many tags requestTags has published
	steps    map[string][]step   // of the images that are pulled whole
	variants map[variant]*server // started on first use
	manifest string              // the digest; its tag is "latest"
	servers  []*server
	straight map[string]time.Duration // how long loads take without a contestant
	leftOut  map[string]string        // why, by contestant
	waited   time.Duration            // for the machine to become quiet
	noisy    int                      // measurements that began though it was not

	stopProfile func() // for loads that go on after the timed part
}

// variant is a contestant with a setup.
type variant struct {
	name string
	setup
}

func newBench(o options) (*bench, error) {
	b := &bench{options: o, variants: map[variant]*server{}, steps: map[string][]step{}, leftOut: map[string]string{},
		straight: map[string]time.Duration{}}
	var err error
	if b.origin, err = newOrigin(o.Dir); err != nil {
		return nil, err
	}
	if b.hot, err = b.origin.add(o.size, line{}); err != nil {
		return nil, errors.Join(err, b.close())
	}
	if b.small, err = b.origin.add(smallBlobSize, line{}); err != nil {
		return nil, errors.Join(err, b.close())
	}
	b.manifest = b.origin.tag("latest", manifestOf(b.small))
	b.origin.tag(tagOf(image{b.hot}), manifestOf(b.hot))
	return b, nil
}

func (b *bench) close() error {
	var errs []error
	for _, s := range b.variants {
		errs = append(errs, s.stop())
	}
	return errors.Join(append(errs, b.origin.close())...)
}

// manifestOf describes an image of these layers, filled up to manifestSize by an annotation.
func manifestOf(layers ...*blob) []byte {
	type descriptor struct {
		MediaType string `json:"mediaType"`
		Digest    string `json:"digest"`
		Size      int64  `json:"size"`
	}
	m := struct {
		SchemaVersion int               `json:"schemaVersion"`
		MediaType     string            `json:"mediaType"`
		Config        descriptor        `json:"config"`
		Layers        []descriptor      `json:"layers"`
		Annotations   map[string]string `json:"annotations"`
	}{
		2, manifestType,
		descriptor{"application/vnd.oci.image.config.v1+json", layers[0].digest, layers[0].size}, nil,
		map[string]string{"org.opencontainers.image.description": ""},
	}
	for _, l := range layers {
		m.Layers = append(m.Layers, descriptor{"application/vnd.oci.image.layer.v1.tar", l.digest, l.size})
	}
	short, _ := json.Marshal(m) // plain structs of strings and numbers: it cannot fail
	m.Annotations["org.opencontainers.image.description"] = strings.Repeat("x", max(0, manifestSize-len(short)))
	whole, _ := json.Marshal(m)
	return whole
}

// enter starts every contestant that was asked for and keeps those that serve the right bytes.
func (b *bench) enter(ctx context.Context) {
	for _, c := range slices.Concat(contestants, b.releases) {
		if !b.wants(c.name) && c.binary == "" {
			continue
		}
		s, err := b.admit(ctx, c, setup{})
		if err != nil {
			b.leftOut[c.name] = err.Error()
			fmt.Fprintf(os.Stderr, "%s is left out: %v\n", c.name, err)
			continue
		}
		b.servers = append(b.servers, s)
		b.variants[variant{name: c.name}] = s
	}
}

// admit starts c, and prepares it for loads.
func (b *bench) admit(ctx context.Context, c target, how setup) (*server, error) {
	addr, requests, err := b.origin.listen(how.tls || c.needsTLSOrigin)
	if err != nil {
		return nil, err
	}
	at := site{origin: addr, size: b.size, setup: how, tidepool: cmp.Or(c.binary, b.Binary), registry: b.registry}
	if how.aged {
		at.flags = []string{"--disk", smallDisk}
	}
	start := launch
	if how.members > 1 && c.isOurs {
		start = launchCluster
	}
	s, err := start(ctx, c, at, b.Dir)
	if err != nil {
		return nil, err
	}
	s.requests = requests
	if err := b.prime(ctx, s); err != nil {
		return nil, errors.Join(err, s.stop())
	}
	return s, nil
}

// prime pulls the hot content and checks its digests: first cold, then from the cache.
func (b *bench) prime(ctx context.Context, s *server) error {
	// Manifests come first, because zot knows no blob before its manifest.
	pulls := [][2]string{{b.manifestByName(), b.manifest}, {b.manifestPath(), b.manifest}, {b.small.path(), b.small.digest}}
	if !s.aged {
		manifest := content.Sum(manifestOf(b.hot)).String()
		pulls = append(pulls, [2]string{repo + "/manifests/" + tagOf(image{b.hot}), manifest}, [2]string{b.hot.path(), b.hot.digest})
	} else if s.isOurs {
		if err := b.age(ctx, s); err != nil {
			return err
		}
	}
	for _, x := range slices.Repeat(pulls, 2) {
		if err := verify(ctx, s, x[0], x[1]); err != nil {
			return err
		}
	}
	if !s.isOurs {
		return nil
	}
	if numbers, err := programtest.Metrics(s.admin); err != nil || numbers["tidepool_disk_bytes"] > 0 || s.members > 1 {
		return err
	}
	return errors.New("it stores nothing, so its disk may be nearly full: free some space, or choose another with -dir")
}

func (b *bench) manifestPath() string   { return repo + "/manifests/" + b.manifest }
func (b *bench) manifestByName() string { return repo + "/manifests/latest" }

// runAll puts the loads that were asked for on the contestants, in turn within each repetition.
func (b *bench) runAll(ctx context.Context) (all []*result, err error) {
	for _, l := range loads {
		if len(b.rows) > 0 && !slices.Contains(b.rows, l.key) {
			continue
		}
		if len(b.rows) == 0 && l.ours {
			continue
		}
		results := l.results(b)
		reps := l.reps(b)
		for rep := range reps {
			fmt.Fprintf(os.Stderr, "%s, %d of %d\n", l.title(b), rep+1, reps)
			b.runOnce(ctx, l, rep, results)
			if ctx.Err() != nil {
				return nil, ctx.Err()
			}
		}
		all = append(all, results...)
	}
	return all, nil
}

// runOnce lets each contestant meet l. Who begins changes from repetition to repetition. One that failed is out.
func (b *bench) runOnce(ctx context.Context, l load, rep int, results []*result) {
	for i := range b.servers {
		s := b.servers[(i+rep)%len(b.servers)]
		if results[0].Failed[s.name] != "" || !s.takesPart(l) {
			continue
		}
		values, err := b.measure(ctx, l, s.target)
		for j, r := range results {
			if err != nil {
				r.Failed[s.name] = err.Error()
			} else {
				r.Samples[s.name] = append(r.Samples[s.name], values[j])
			}
		}
	}
}

func (b *bench) measure(ctx context.Context, l load, c target) ([]float64, error) {
	key := variant{c.name, l.setup}
	s := b.variants[key]
	if l.fresh || s == nil {
		var err error
		if s, err = b.admit(ctx, c, l.setup); err != nil {
			return nil, err
		}
		if l.fresh {
			defer s.stop()
		} else {
			b.variants[key] = s
		}
	}
	b.hush(ctx)
	b.stopProfile = func() {}
	if b.profile != "" && s.name == contestants[0].name {
		stop, err := record(b.profile, l.title(b), s.pid())
		if err != nil {
			return nil, err
		}
		b.stopProfile = sync.OnceFunc(func() { _ = stop() }) // perf ends by the signal
		defer b.stopProfile()
	}
	return l.run(ctx, b, s)
}

// hush waits until the machine is quiet: by default two seconds for one measurement, and twenty for all.
func (b *bench) hush(ctx context.Context) {
	began := time.Now()
	if !quiet(ctx, min(2*b.duration, 20*b.duration-b.waited)) {
		b.noisy++
	}
	b.waited += time.Since(began)
}
