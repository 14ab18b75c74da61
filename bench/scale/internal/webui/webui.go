// Package webui measures how long the requests behind the web UI's views take with many tags, beside GET /api/v1/images, which lists the
// same tags without an index. Each request is measured when it has to build the index, and then when that exists.
//
//	go run ./bench/scale webui                     # 100,000 cached tags in 1,000 repositories
//	go run ./bench/scale webui -pushed -repositories 1
package webui

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/bench/scale/internal/prefill"
	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const registry = "apps.test"

type options struct {
	tags, repositories int
	pushed             bool
	binary             string
	keep               time.Duration
}

// Main runs the benchmark.
func Main(args []string) {
	var o options
	f := flag.NewFlagSet("webui", flag.ExitOnError)
	f.IntVar(&o.tags, "tags", 100_000, "number of tags")
	f.IntVar(&o.repositories, "repositories", 1000, "number of repositories")
	f.BoolVar(&o.pushed, "pushed", false, "the tags were pushed, not cached")
	f.StringVar(&o.binary, "binary", "", "the tidepool to measure (default: build it)")
	f.DurationVar(&o.keep, "keep", 0, "keep the server running for this long afterwards, to look at it")
	_ = f.Parse(args) // it exits on an error
	rig.RunOnHost("webui", o.run)
}

func (o options) run(ctx context.Context, dir string) error {
	if min(o.tags, o.repositories) < 1 {
		return errors.New("-tags and -repositories must be at least 1")
	}
	s := rig.NewServer(o.binary, dir, "--upstream", registry+"=http://127.0.0.1:1")
	if o.pushed {
		s.Flags = []string{"--hosted", registry}
	}
	s.Data = dir + "/data"
	s.Config = "scrub: off\nwell_known: false\noffline: true\ndefault_upstream: " + registry
	if err := o.fill(ctx, s.Data); err != nil {
		return err
	}
	if err := s.Start(ctx); err != nil {
		return err
	}
	return cmp.Or(o.measure(ctx, &s.API), s.Stop())
}

func (o options) measure(ctx context.Context, api *rig.Client) (err error) {
	for status := []byte(nil); !bytes.Contains(status, []byte(`"scanned":true`)); time.Sleep(time.Second) {
		if status, err = api.Read(ctx, "/api/v1/status"); err != nil {
			return err
		}
	}
	fmt.Printf("%8s %8s  request\n", "first", "median")
	for _, path := range []string{
		"images?limit=50", // first, because it waits until all pushed tags are loaded
		"repositories", "repositories?sort=last_pull", "tags?sort=last_pull",
		fmt.Sprintf("tags?search=V%04d", (o.tags-1)/100), "tags?search=sha256:ab",
		"tags?repository=" + registry + "/team/app0000", fmt.Sprintf("tags?offset=%d", max(0, o.tags-50)),
		"image?image=" + registry + "/team/app0000:v000000", "status", "setup/clients?url=http://a",
	} {
		// Any admin request that may change something discards the index.
		if err := sendImages(ctx, api, http.MethodPost, "/api/v1/unpin", []string{}); err != nil {
			return err
		}
		var took []time.Duration
		for range 4 {
			began := time.Now()
			body, err := api.Read(ctx, "/api/v1/"+path)
			if err != nil || bytes.Contains(body, []byte(`"tags":[]`)) || bytes.Contains(body, []byte(`"repositories":[]`)) {
				return fmt.Errorf("%s: %.200s (%v)", path, body, err)
			}
			took = append(took, time.Since(began))
		}
		fmt.Printf("%5d ms %5d ms  %s\n", took[0].Milliseconds(), rig.Percentile(took[1:], 50).Milliseconds(), path)
	}
	if !o.pushed {
		if err := o.measureReadiness(ctx, api); err != nil {
			return err
		}
	}
	if o.keep > 0 {
		fmt.Println(api.URL + "/")
		_ = system.Sleep(ctx, o.keep) // an interrupt is a normal way to end the visit
	}
	return nil
}

// measureReadiness lists a tenth of the tags, and measures how long status takes to evaluate them.
func (o options) measureReadiness(ctx context.Context, api *rig.Client) error {
	images := make([]string, min(o.tags/10, 20_000))
	for n := range images {
		images[n] = fmt.Sprintf("team/app%04d:v%06d", n%o.repositories, n)
	}
	if err := sendImages(ctx, api, http.MethodPut, "/api/v1/lists/bench", images); err != nil {
		return err
	}
	time.Sleep(8 * time.Second) // for the server to find out what they consist of
	for began := time.Now(); time.Since(began) < time.Minute; {
		if status, err := api.Read(ctx, "/api/v1/status"); err != nil || bytes.Contains(status, []byte(`"outage":`)) {
			fmt.Printf("%5d ms %8s  status, with %d listed images\n", time.Since(began).Milliseconds(), "", len(images))
			return err
		}
	}
	return errors.New("status has not evaluated the listed images within a minute")
}

func sendImages(ctx context.Context, api *rig.Client, method, path string, images []string) error {
	body, _ := json.Marshal(map[string]any{"images": images}) // strings always encode
	_, err := api.Do(ctx, rig.Request{Method: method, Path: path, Body: bytes.NewReader(body), ContentType: "application/json"})
	return err
}

// manifests is a registry in which every repository has every manifest.
type manifests map[content.Digest]*origintest.Image

func (m manifests) Resolve(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	return m.Open(ctx, ref, want)
}

func (m manifests) Open(_ context.Context, ref content.Ref, _ content.Want) (content.Answer, error) {
	top := m[ref.Digest].Top
	desc := content.Desc{MediaType: top.MediaType, Digest: top.Digest, Size: top.Size}
	return content.Answer{Desc: desc, Body: io.NopCloser(bytes.NewReader(top.Content.Bytes()))}, nil
}

// fill writes the tags to the store itself, which is much faster than going through a server. They share 2,000 images.
func (o options) fill(ctx context.Context, dir string) error {
	source := manifests{}
	images := make([]*origintest.Image, max(2000/o.repositories, 1)*o.repositories)
	for n := range images {
		images[n] = origintest.Build(origintest.Spec{Seed: uint64(n), Layers: []origintest.Layer{{Size: 100, Form: origintest.Raw}}})
		source[images[n].Top.Digest] = images[n]
	}
	c, err := cache.New(ctx, source, cache.Options{Dir: dir, Disk: 1 << 30, Hosted: func(string) bool { return o.pushed }, ScrubRate: -1})
	if err != nil {
		return err
	}
	for n := 0; n < o.tags && err == nil; n++ {
		tag := content.Ref{Registry: registry, Repo: fmt.Sprintf("team/app%04d", n%o.repositories), Kind: content.KindManifest,
			Tag: fmt.Sprintf("v%06d", n)}
		err = o.store(ctx, c, tag, images[n%len(images)], n < len(images))
		c.MarkPulled(tag)
		if n%1000 == 0 && !o.pushed {
			time.Sleep(50 * time.Millisecond) // the metadata drops records that come faster than it can write them
		}
	}
	return cmp.Or(err, c.Close())
}

func (o options) store(ctx context.Context, c *cache.Cache, tag content.Ref, img *origintest.Image, isNew bool) error {
	if !o.pushed {
		c.Learn(tag, content.Desc{MediaType: img.Top.MediaType, Digest: img.Top.Digest, Size: img.Top.Size}, time.Now())
		b, err := c.Open(ctx, tag.At(img.Top.Digest), content.Whole)
		if err != nil {
			return err
		}
		return b.Close()
	}
	var blobs [][]byte
	if isNew {
		for _, blob := range img.Blobs {
			blobs = append(blobs, blob.Content.Bytes())
		}
	}
	return prefill.Push(ctx, c, tag, img.Top.Content.Bytes(), blobs...)
}
