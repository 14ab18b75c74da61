package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path"
	"strings"
	"sync"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// family makes images that share layers, as those of one company do: a few bases, some runtimes on each, and an
// application on each of these.
func (k *kitchen) family(n int) (all []*image) {
	k.t.Helper()
	const bases, runtimes = 3, 6
	var below [][]v1.Layer
	for range bases {
		below = append(below, k.layers(3))
	}
	for i := range runtimes {
		below = append(below, append(append([]v1.Layer{}, below[i%bases]...), k.layers(2)...))
	}
	for i := range n {
		layers := append(append([]v1.Layer{}, below[bases+i%runtimes]...), k.layers(2)...)
		img, err := mutate.AppendLayers(mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON), layers...)
		must(k.t, err)
		all = append(all, k.tag("docker.io", fmt.Sprint("v", i), img, img))
	}
	return all
}

func (k *kitchen) layers(n int) (all []v1.Layer) {
	for i := range int64(n) {
		all = append(all, k.layer(types.OCILayer, 100<<10+i<<15))
	}
	return all
}

// asked passes clients' requests on to tidepool, and notes which blobs they ask for.
func asked(t *testing.T, p *tidepool) (addr string, blobs *sync.Map) {
	t.Helper()
	to, err := url.Parse("http://" + p.addr)
	must(t, err)
	pass, blobs := httputil.NewSingleHostReverseProxy(to), new(sync.Map)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.Path, "/blobs/") && r.Method == http.MethodGet {
			blobs.Store(path.Base(r.URL.Path), true)
		}
		pass.ServeHTTP(w, r)
	}))
	t.Cleanup(s.Close)
	return strings.TrimPrefix(s.URL, "http://"), blobs
}

// TestPrefetchedLayersAreWanted has clients pull 20 images that share layers, some of which they have already. Layers are
// downloaded ahead of their request, but hardly any that no client requests.
func TestPrefetchedLayersAreWanted(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	count, pulling := 8, clients[1:2]
	if testenv.Long {
		count, pulling = 20, clients[:3]
	}
	for i, c := range pulling {
		t.Run(c.name, func(t *testing.T) {
			s := newScene(t, "")
			front, blobs := asked(t, s.pool)
			k := &kitchen{t: t, repo: "library/family", seed: uint64(90+i) << 32}
			images := k.family(count)
			push(t, s.registry.addr, images...)
			client := c.start(t, front)
			for _, img := range images[:count/4] { // these it has already
				client.pull(t, img)
			}
			s.pool.stop(t)
			must(t, os.RemoveAll(s.pool.data))
			s.pool.restart()
			blobs.Clear()
			s.registry.reached()
			for _, img := range images[count/4:] {
				client.pull(t, img)
			}
			s.pool.stop(t)
			var all, unasked int64
			for _, r := range s.registry.reached() {
				if !r.blob() {
					continue
				}
				all += r.bytes
				if _, ok := blobs.Load(path.Base(r.path)); !ok {
					unasked += r.bytes
				}
			}
			if all == 0 || 100*unasked > all {
				t.Errorf("%d of %d bytes were asked for by nobody", unasked, all)
			}
		})
	}
}
