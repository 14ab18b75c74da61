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

func handlerFor(tb testing.TB, o *origintest.Origin) *proxy.Handler {
	tb.Helper()
	registry, err := origintest.Listen(o, nil)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { registry.Close() })
	registries, err := upstream.New([]upstream.Config{{Name: "docker.io", Endpoints: []string{registry.URL}}}, upstream.Options{})
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { registries.Close() })
	store, err := cache.New(tb.Context(), registries, cache.Options{Dir: tb.TempDir(), ScrubRate: -1})
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { store.Close() })
	return &proxy.Handler{Store: store, Names: names, ID: "pool"}
}

// The handler recycles the state of a hit, but the header belongs to the caller.
func TestLaterHitsLeaveAHeaderAlone(t *testing.T) {
	o := origintest.New()
	h := handlerFor(t, o)
	headers := map[string]http.Header{}
	for seed, tag := range []string{"a", "b", "c"} {
		img := o.PutImage("library/app", tag, origintest.Spec{Seed: uint64(seed)})
		for range 3 {
			w := httptest.NewRecorder()
			h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/v2/library/app/manifests/"+tag, nil))
			headers[img.Top.Digest.String()] = w.Header()
		}
	}
	for want, header := range headers {
		if got := header.Get("Docker-Content-Digest"); got != want {
			t.Errorf("the header now has the digest %q, want %s", got, want)
		}
	}
}

// BenchmarkHotManifest measures the handler and the memory tier without a network.
func BenchmarkHotManifest(b *testing.B) {
	o := origintest.New()
	img := o.PutImage("library/app", "latest", origintest.Spec{Pad: 600})
	h := handlerFor(b, o)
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
