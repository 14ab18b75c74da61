package cluster

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
)

// TestCopyOfPrivateContentExpiresWithTheOriginal has a member copy an image 23 hours after its owner got it. Two hours later the registry
// no longer has it, and no member may serve it.
func TestCopyOfPrivateContentExpiresWithTheOriginal(t *testing.T) {
	inBubble(t, "", func(t *testing.T) {
		w := newRegistry()
		small := w.blob(100, 1)
		large := w.blob(2<<20, 2)
		tag := w.image("library/app", "1", small, large)
		refs := []cache.Ref{small, large, tag.At(w.tags["library/app:1"])}
		var skipped atomic.Int64
		c := newCluster(t, w, 0)
		c.options = func(o *cache.Options) {
			o.Private = func(string) bool { return true }
			o.Now = func() time.Time { return time.Now().Add(time.Duration(skipped.Load())) }
			o.Keep = nil // every member keeps what it has served
		}
		c.add()
		c.add()
		c.agree()
		for _, ref := range refs {
			c.pullAll([]*node{c.owner(ref, 0)}, []cache.Ref{ref})
		}
		skipped.Add(int64(23 * time.Hour))
		c.pullAll(c.nodes, refs)
		time.Sleep(time.Second)

		skipped.Add(int64(2 * time.Hour))
		w.mu.Lock()
		clear(w.blobs)
		w.mu.Unlock()
		for _, ref := range refs {
			copier := c.owner(ref, 1)
			if !copier.store.Holds(ref.Digest) {
				t.Fatalf("%s has no copy of %s", copier.Name, ref)
			}
			if _, err := copier.store.Stat(t.Context(), ref); !errors.Is(err, cache.ErrNotFound) {
				t.Errorf("25 hours after the registry confirmed %s: got %v, want its 404", ref, err)
			}
		}
	})
}
