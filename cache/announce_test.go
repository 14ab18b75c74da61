package cache

import (
	"testing"
	"testing/synctest"

	"github.com/tidepool-oci/tidepool/cache/internal/disk"
)

// Another member may ask for new content the moment it is announced. If it were refused, the content would have no replica until the
// next repair pass.
func TestAnnouncedContentCanBeServedAtOnce(t *testing.T) {
	for name, add := range map[string]func(h *fakeRegistry) Ref{
		"manifest by tag": func(h *fakeRegistry) Ref { return h.addTag("docker.io", "library/a", "1", manifestOf(1)) },
		"manifest by digest": func(h *fakeRegistry) Ref {
			return h.addTag("docker.io", "library/a", "1", manifestOf(1)).At(Sum(manifestOf(1)))
		},
		"small blob": func(h *fakeRegistry) Ref { return h.addBlob("docker.io", "library/a", randomBytes(1, 100)) },
		"large blob": func(h *fakeRegistry) Ref { return h.addBlob("docker.io", "library/a", randomBytes(2, 2<<20)) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newFakeRegistry()
				ref := add(h)
				var c *Cache
				served := make(chan error, 1)
				c = open(t, h, Options{ScrubRate: -1, Landed: func(announced Ref, _ Desc, _ disk.Keeping) {
					b, err := c.Open(t.Context(), announced, Want{N: -1, HeldOnly: true})
					if err == nil {
						err = b.Close()
					}
					served <- err
				}})
				if _, _, err := readTag(t, c, ref); err != nil {
					t.Fatal(err)
				}
				if err := <-served; err != nil {
					t.Errorf("want the announced content from the store, got %v", err)
				}
			})
		})
	}
}
