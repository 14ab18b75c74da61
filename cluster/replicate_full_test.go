package cluster

import (
	"bytes"
	"context"
	"encoding/json"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cluster/internal/transport"
)

// evictingStore has the worst eviction order for a pin: each download evicts all of its parts that can be evicted.
type evictingStore struct {
	*cache.Cache
	pin cache.Pin
}

func (s evictingStore) Open(ctx context.Context, ref cache.Ref, want cache.Want) (*cache.Blob, error) {
	time.Sleep(time.Second) // until the earlier parts are committed
	if _, err := s.Drop(ctx, cache.Gone{Repo: ref, Digests: s.pin.Digests(), UpTo: time.Now()}); err != nil {
		return nil, err
	}
	time.Sleep(time.Second)
	return s.Cache.Open(ctx, ref, want)
}

func TestPartsOfAReplicatedPinDoNotEvictEachOther(t *testing.T) {
	inBubble(t, "", func(t *testing.T) {
		w := newRegistry()
		refs := w.corpus(1, 4, 100<<10)
		c := newCluster(t, w, 1)
		sender := c.nodes[0]
		sender.pin(t, refs)
		sender.end() // or it would hand over content by itself
		store := evictingStore{c.add().store, sender.store.Pins()[0]}
		c.agree()
		receiver := &CopyReceiver{Store: store, slots: make(chan struct{}, 1)}
		offer, _ := json.Marshal(transport.PinOf(store.pin))
		if _, err := receiver.pin(t.Context(), json.NewDecoder(bytes.NewReader(offer)), sender.Name); err != nil || !store.HasPin(store.pin) {
			t.Errorf("the pin was not replicated: %v", err)
		}
	})
}
