package proxy_test

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/proxy"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// discard is an http.ResponseWriter that drops the response.
type discard struct {
	header http.Header
	n      int
}

func (d *discard) Header() http.Header         { return d.header }
func (d *discard) Write(b []byte) (int, error) { d.n += len(b); return len(b), nil }
func (d *discard) WriteHeader(int)             {}

// BenchmarkHotManifest measures the handler and the memory tier without a network.
func BenchmarkHotManifest(b *testing.B) {
	o := origintest.New()
	img := o.PutImage("library/app", "latest", origintest.Spec{Pad: 600})
	registry, err := origintest.Listen(o, nil)
	if err != nil {
		b.Fatal(err)
	}
	defer registry.Close()
	registries, err := upstream.New([]upstream.Config{{Name: "docker.io", Endpoints: []string{registry.URL}}}, upstream.Options{})
	if err != nil {
		b.Fatal(err)
	}
	defer registries.Close()
	store, err := cache.New(b.Context(), registries, cache.Options{Dir: b.TempDir(), ScrubRate: -1})
	if err != nil {
		b.Fatal(err)
	}
	defer store.Close()
	h := &proxy.Handler{Store: store, Names: names, ID: "pool"}
	for name, path := range map[string]string{
		"digest": manifest("library/app", img.Top.Digest), "tag": "/v2/library/app/manifests/latest",
		"ns": "/v2/library/app/manifests/latest?ns=docker.io",
	} {
		b.Run(name, func(b *testing.B) {
			r := httptest.NewRequest(http.MethodGet, path, nil)
			b.ReportAllocs()
			for b.Loop() {
				w := &discard{header: make(http.Header, 12)}
				h.ServeHTTP(w, r)
				if w.n != int(img.Top.Size) {
					b.Fatalf("%d bytes", w.n)
				}
			}
		})
	}
}
