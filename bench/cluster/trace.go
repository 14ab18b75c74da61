package main

import (
	"fmt"
	"math"
	"math/rand/v2"

	"github.com/cespare/xxhash/v2"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// ask is one request of a trace, for a blob.
type ask struct {
	repo string // of two parts or more: one alone would be short for another
	name string // what identifies the blob in the trace
}

// zipf is a trace of n requests or so for blobs: by Zipf's law with an exponent of 1 over a thousand of them, and so many
// for others that 68 % of all blobs are asked for once, as in the trace of a registry.
func zipf(n int) []ask {
	const ranks, once = 1000, 0.68
	random := rand.New(rand.NewPCG(3, 4))
	single := int(once / (1 - once) * ranks)
	all := make([]ask, 0, n)
	for i := range single {
		all = append(all, ask{repo: fmt.Sprintf("once/app%d", i%100), name: fmt.Sprint("once", i)})
	}
	total := 0.0 // of 1/rank
	for i := range ranks {
		total += 1 / float64(i+1)
	}
	for len(all) < n {
		at, rank := random.Float64()*total, 0
		for at -= 1; at > 0 && rank < ranks-1; rank++ {
			at -= 1 / float64(rank+2)
		}
		all = append(all, ask{repo: fmt.Sprintf("often/app%d", rank%100), name: fmt.Sprint("often", rank)})
	}
	random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

// mostSize bounds what is sent for one request of a trace: what is counted here are requests.
const mostSize = 64 << 10

// modelSize returns the size of a blob at a quantile of the trace's distribution, log-uniform between known quantiles.
func modelSize(u float64) int64 {
	known := []struct{ u, bytes float64 }{
		{0, 32}, {0.25, 443}, {0.5, 7850}, {0.65, 1.05e6}, {0.8, 9.6e6}, {0.93954, 1 << 26}, {0.994788, 1 << 28}, {0.999455, 1 << 30}, {1, 6.4e9},
	}
	i := 1
	for known[i].u < u {
		i++
	}
	low := known[i-1]
	high := known[i]
	return int64(low.bytes * math.Pow(high.bytes/low.bytes, (u-low.u)/(high.u-low.u)))
}

func size(u float64) int64 { return min(mostSize, modelSize(u)) }

func quantileOf(name string) float64 { return float64(xxhash.Sum64String(name)) / (1 << 64) }

// thing is what a request of a trace is for, at our registry.
type thing struct {
	ref     content.Ref
	path    string
	content *origintest.Content
}

// stock puts what a trace asks for into a registry, and says for each request what it is.
func stock(o *origintest.Origin, trace []ask, sizeAt func(float64) int64) []thing {
	known := map[string]*origintest.Content{}
	all := make([]thing, len(trace))
	for i, a := range trace {
		c, ok := known[a.name]
		if !ok {
			c = origintest.Synthetic(7<<32+uint64(len(known)), sizeAt(quantileOf(a.name)))
			known[a.name] = c
		}
		o.PutBlob(a.repo, c)
		ref := content.Ref{Registry: "docker.io", Repo: a.repo, Kind: content.KindBlob, Digest: c.Digest()}
		all[i] = thing{ref, rig.BlobPath(a.repo, c.Digest()), c}
	}
	return all
}
