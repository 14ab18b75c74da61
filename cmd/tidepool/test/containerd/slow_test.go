package containerd

import (
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"testing"
	"time"

	"github.com/containerd/containerd/v2/core/transfer"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// pastHeaderTimeout is longer than the 30 seconds that containerd waits for a header. These tests run the binary, so they need the real clock.
const pastHeaderTimeout = 35 * time.Second

func TestRegistryPausesAfterALayersHeader(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	o := origintest.New()
	img := o.PutImage(appName(0), "1", origintest.Spec{Layers: []origintest.Layer{{Size: 1 << 20}}})
	pause := o.When(origintest.Blob, origintest.GET).StallAt(0)
	p := serve(t, "--upstream", "docker.io="+origintest.Serve(t, o).URL)
	c := newClient(t, p, p.setup(t))
	defer time.AfterFunc(pastHeaderTimeout, pause.Release).Stop()
	c.pullsWithoutFallback(t, img)
}

// With the settings that docs/clients.md recommends, the second chunk of a layer waits for the first, which takes a minute at 8 Mbit/s.
func TestParallelRangesOnANarrowLink(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	o := origintest.New()
	img := o.PutImage(appName(0), "1", origintest.Spec{Layers: []origintest.Layer{{Size: 64 << 20}}})
	line := new(origintest.Line)
	line.Rate.Store(1_000_000)
	p := serve(t, "--upstream", "docker.io="+behindLine(t, line, origintest.Serve(t, o).URL))
	c := newClient(t, p, p.setup(t))
	c.options = []transfer.ImageResolverOption{transfer.WithConcurrentLayerFetchBuffer(8 << 20), transfer.WithMaxConcurrentDownloads(8)}
	if !testenv.Long {
		defer time.AfterFunc(pastHeaderTimeout, func() { line.Rate.Store(0) }).Stop()
	}
	c.pullsWithoutFallback(t, img)
}

// behindLine returns a URL at which all responses of a registry share one line.
func behindLine(t *testing.T, line *origintest.Line, registry string) string {
	target, err := url.Parse(registry)
	must(t, err)
	transport := &http.Transport{DialContext: line.Dial(new(net.Dialer).DialContext)}
	server := httptest.NewServer(&httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(target) }, Transport: transport, FlushInterval: -1,
	})
	t.Cleanup(server.Close)
	return server.URL
}

func (c *client) pullsWithoutFallback(t *testing.T, img *origintest.Image) {
	t.Helper()
	if top, err := c.pull(t.Context(), ref(0)); err != nil || top.Digest.String() != img.Top.Digest.String() {
		t.Errorf("got %s and %v, want %s", top.Digest, err, img.Top.Digest)
	}
	if n := c.registry.conns.Load(); n > 0 {
		t.Errorf("containerd fell back to the registry with %d connections, want none", n)
	}
}
