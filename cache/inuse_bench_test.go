//go:build unix

package cache

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// BenchmarkImagesInUse measures what tracking costs at a large site: 50 tags to a repository, each with a manifest of its own and four
// shared blobs. Run it with -benchtime=1x.
func BenchmarkImagesInUse(b *testing.B) {
	for _, n := range []int{10_000, 100_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			yes := func() bool { return true }
			o := Options{Dir: b.TempDir(), ScrubRate: -1, Memory: 1 << 20, Aging: func(Ref) Aging { return Aging{Fresh: Forever} }}
			tracked := o
			tracked.InUse = &InUseOptions{Complete: yes, Prefetch: func() bool { return false }, HasPulls: func(string) bool { return true }}
			start := func(o Options) *Cache {
				c, err := New(b.Context(), madeUpImages{}, o)
				if err != nil {
					b.Fatal(err)
				}
				return c
			}
			c := start(tracked)
			ctx := content.WithRuntime(content.WithClient(b.Context(), "10.0.0.1"))
			for i := range n {
				blob, err := c.Open(ctx, Ref{Registry: "reg.test", Repo: fmt.Sprint("app", i/50), Kind: KindManifest, Tag: fmt.Sprint(i)}, Whole)
				if err != nil {
					b.Fatal(err)
				}
				_ = blob.Close()
			}
			for r, _ := c.InUse().Report(ctx, 0); r.Safe < n; r, _ = c.InUse().Report(ctx, 0) {
				time.Sleep(5 * time.Second)
			}
			heap := func(o Options) float64 {
				_ = c.Close()
				c = start(o)
				cpuOf(func() {})
				var m runtime.MemStats
				runtime.GC()
				runtime.ReadMemStats(&m)
				return float64(m.HeapAlloc)
			}
			without := heap(o)
			b.ReportMetric((heap(tracked)-without)/1e6, "MB")
			defer c.Close()
			b.ReportMetric(cpuOf(c.InUse().RecheckAll), "CPU-s/check")
			b.ReportMetric(cpuOf(func() { c.InUse().Report(ctx, 0) }), "CPU-s/report")
			began := time.Now()
			c.InUse().Report(ctx, 0)
			b.ReportMetric(time.Since(began).Seconds(), "s/repeated-report")
		})
	}
}

// cpuOf returns the CPU seconds of this process for something, and for the background work that it starts.
func cpuOf(begin func()) float64 {
	used := func() time.Duration {
		var u syscall.Rusage
		_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u) // it fails only for invalid arguments
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	before := used()
	begin()
	time.Sleep(time.Minute) // the longest pause of the background work
	for last := time.Duration(0); used()-last > 20*time.Millisecond; time.Sleep(2 * time.Second) {
		last = used()
	}
	return (used() - before).Seconds()
}

// madeUpImages is a registry that has every tag, and the blobs of those.
type madeUpImages struct{}

var madeUpBlobs = [][]byte{[]byte("{}"), []byte("base"), []byte("libraries"), []byte("application")}

func (m madeUpImages) Resolve(ctx context.Context, ref Ref, want Want) (Answer, error) {
	a, err := m.Open(ctx, ref, want)
	a.Body = nil
	return a, err
}

func (madeUpImages) Open(_ context.Context, ref Ref, _ Want) (Answer, error) {
	var parts []content.Descriptor
	for _, blob := range madeUpBlobs {
		if Sum(blob) == ref.Digest {
			return Answer{Desc: Desc{Digest: ref.Digest, Size: int64(len(blob))}, Body: io.NopCloser(bytes.NewReader(blob))}, nil
		}
		parts = append(parts, content.Descriptor{MediaType: content.TypeConfig, Digest: Sum(blob), Size: int64(len(blob))})
	}
	text, err := json.Marshal(content.Manifest{SchemaVersion: 2, Config: parts[0], Layers: parts[1:], Annotations: map[string]string{"tag": ref.Tag}})
	return Answer{Desc: Desc{Digest: Sum(text), Size: int64(len(text))}, Body: io.NopCloser(bytes.NewReader(text))}, err
}
