package containerd

import (
	"io"
	"net/http"
	"regexp"
	"strconv"
	"testing"

	"github.com/containerd/containerd/v2/core/transfer"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// fetched is how many bytes p has received from registries.
func (p *tidepool) fetched(t *testing.T) int64 {
	t.Helper()
	resp, err := http.Get("http://" + p.Admin + "/metrics")
	must(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	must(t, err)
	m := regexp.MustCompile(`(?m)^tidepool_cache_fetched_bytes_total (\S+)$`).FindSubmatch(text)
	if m == nil {
		t.Fatalf("the bytes received are not in\n%s", text)
	}
	n, err := strconv.ParseFloat(string(m[1]), 64)
	must(t, err)
	return int64(n)
}

// TestParallelRanges has a whole image pulled through a cold tidepool, each layer in many ranges at a time, all of them
// open at their end, as containerd does with its concurrent_layer_fetch_buffer: each byte crosses the uplink once.
func TestParallelRanges(t *testing.T) {
	const buffer, large, larger = 1 << 20, 9 << 20, 24<<20 + 1
	o := origintest.New()
	layers := []origintest.Layer{{Size: larger}, {Size: large}, {Size: 1 << 10}}
	img := o.PutImage(appName(0), "1", origintest.Spec{Layers: layers})
	o.Pace(20 << 20) // or the first range might find all of a layer there
	p := serve(t, "--upstream", "docker.io="+origintest.Serve(t, o).URL)
	c := newClient(t, p, p.setup(t))
	c.options = []transfer.ImageResolverOption{
		transfer.WithConcurrentLayerFetchBuffer(buffer), transfer.WithMaxConcurrentDownloads(8),
	}
	if top, err := c.pull(t.Context(), ref(0)); err != nil || top.Digest.String() != img.Top.Digest.String() {
		t.Fatalf("%v, %v: want %s", top.Digest, err, img.Top.Digest)
	}
	for _, b := range img.Blobs {
		if sent := o.Sent(b.Digest); sent.Distinct() != b.Size {
			t.Errorf("of %d bytes this came from the registry: %v", b.Size, sent)
		}
	}
	// A request that reaches the range of another ends there. What the kernel holds of it by then was sent and not received; of
	// what was received, the last piece may be there already.
	const piece = 512 << 10
	requests := o.Count(origintest.Blob)
	if got, most := p.fetched(t), img.Size()+int64(requests-len(img.Blobs))*piece; got > most {
		t.Errorf("tidepool received %d bytes of %d by %d requests, want at most %d", got, img.Size(), requests, most)
	}
	n := int(c.ranged.Load())
	if n < larger/buffer+large/buffer {
		t.Errorf("there were %d requests for parts: this is no parallel fetch", n)
	}
	t.Logf("%d bytes, by %d requests for parts; %d requests to the registry", img.Size(), n, requests)
}
