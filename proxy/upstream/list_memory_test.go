package upstream_test

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// exhaustMemory holds more than the cache's budget for documents, as a transfer that keeps making progress would.
func exhaustMemory(store *cache.Cache, duration time.Duration) {
	budget := store.Wiring().(interface {
		HoldDocument(data []byte, abort func()) (moved func(n int64), release func())
	})
	moved, release := budget.HoldDocument(make([]byte, 129<<20), func() {})
	go func() {
		defer release()
		for began := time.Now(); time.Since(began) < duration; time.Sleep(100 * time.Millisecond) {
			moved(1 << 20)
		}
	}()
}

// An endpoint has a limited number of open requests, so a crowd of waiting lists would otherwise block its pulls.
func TestListsWaitForMemoryWithoutLoadingTheRegistry(t *testing.T) {
	const count = 50_000
	var list content.TagList
	for i := range count {
		list.Tags = append(list.Tags, fmt.Sprintf("build-%034d", i))
	}
	body, err := json.Marshal(list)
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]content.Want{"a whole list": content.Whole, "a page": {N: -1, Page: count}} {
		inVirtualTime(t, name, func(t *testing.T) {
			_, origin, source := overPit(t)
			origin.When(origintest.Tags).Body("application/json", body)
			store, err := cache.New(t.Context(), source, cache.Options{Dir: t.TempDir(), ScrubRate: -1})
			if err != nil {
				t.Fatal(err)
			}
			defer store.Close()

			exhaustMemory(store, 18*time.Second)
			check := time.AfterFunc(17*time.Second, func() {
				open := origin.Count(origintest.Where(func(r *origintest.Request) bool { return !r.Over }))
				if sent := origin.Count(origintest.Tags); sent != 1 || open != 0 {
					t.Errorf("%d requests were sent and %d are open, want one that was closed", sent, open)
				}
			})
			blob, err := store.Open(t.Context(), tagsRef(), want)
			if wasEarly := check.Stop(); wasEarly || err != nil {
				t.Fatalf("got %v (before there was memory: %t), want the list once there is memory", err, wasEarly)
			}
			defer blob.Close()
			var got content.TagList
			if err := json.Unmarshal(blob.Bytes(), &got); err != nil || len(got.Tags) != count {
				t.Errorf("got %d tags (%v), want %d", len(got.Tags), err, count)
			}
		})
	}
}
