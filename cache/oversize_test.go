package cache

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// TestLargerThanTheDisk reads a blob that is too large to be stored, completely and in ranges. No other content may be
// evicted for it, and each response needs one request to the source. The log gives the reason once. The blob is never
// reported as stored.
func TestLargerThanTheDisk(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	const budget, size, part = 96 << 20, 100 << 20, 1 << 20
	large := newComputedContent(9, size)
	for name, do := range map[string]func(*fakeRegistry){
		"": func(*fakeRegistry) {}, "tells no size": func(h *fakeRegistry) { h.noSizes = true },
	} {
		for _, ranges := range []bool{true, false} {
			synctest.Test(t, func(t *testing.T) {
				h := newFakeRegistry()
				do(h)
				core, logs := observer.New(zap.WarnLevel)
				c := open(t, h, Options{Disk: budget, ScrubRate: -1, Log: zap.New(core)})
				const held = 11
				for i := range held {
					data := staticContent()[i:]
					if _, _, err := pull(t.Context(), c, h.addBlob("docker.io", "library/a", data), data); err != nil {
						t.Fatal(err)
					}
				}
				ref := h.addContent("docker.io", "library/a", large.digest, large)
				image := h.addTag("docker.io", "library/a", "latest", sized(ref, size))
				if b, err := c.Open(t.Context(), image, Whole); err != nil || b.Close() != nil {
					t.Fatal(err)
				}
				time.Sleep(settleTime)
				gets, _ := h.requestCounts()
				answers := 2
				if ranges {
					answers = 20
				}
				for i := range int64(answers) {
					off, n := i*part, int64(part)
					if !ranges {
						off, n = 0, -1
					}
					if _, _, err := fetchRange(t.Context(), c, ref, off, n, large); err != nil {
						t.Errorf("%q, %d+%d: %v", name, off, n, err)
					}
				}
				if now, _ := h.requestCounts(); now-gets != answers {
					t.Errorf("%q, ranges %t: %d requests for %d answers", name, ranges, now-gets, answers)
				}
				time.Sleep(settleTime)
				if s := c.Stats(); s.Evicted != 0 || s.DiskEntries != held+1 {
					t.Errorf("%q, ranges %t: %+v", name, ranges, s)
				}
				if found, err := c.Stat(t.Context(), ref); err != nil || found.Size != size || found.From != FromUpstream {
					t.Errorf("%q, ranges %t: %+v, %v", name, ranges, found, err)
				}
				if logs.Len() != 1 {
					t.Errorf("%q, ranges %t: %v", name, ranges, logs.All())
				}
			})
		}
	}
}

// sized returns the manifest of an image with one layer.
func sized(layer Ref, size int64) []byte {
	return fmt.Appendf(nil, `{"schemaVersion":2,"mediaType":%q,"layers":[{"digest":%q,"size":%d}]}`, content.TypeImage, layer.Digest, size)
}
