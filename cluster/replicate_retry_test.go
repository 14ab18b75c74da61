package cluster

import (
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
)

// deaf makes a member refuse requests to a path while the result is true. Call it before the member gets any request.
func (n *node) deaf(path string) *atomic.Bool {
	hears, deaf := n.handler(), new(atomic.Bool)
	n.setHandler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == path && deaf.Load() {
			http.Error(w, "not now", http.StatusServiceUnavailable)
			return
		}
		hears.ServeHTTP(w, r)
	}))
	return deaf
}

// TestMissedCopies checks that a new object that a member did not accept is offered again soon, even if the ring does
// not change.
func TestMissedCopies(t *testing.T) {
	inBubble(t, "", func(t *testing.T) {
		w := newRegistry()
		c := newClusterOf(t, w, 2, 2)
		deaf := c.nodes[1].deaf(takePath)
		time.Sleep(time.Hour) // the passes after the start are over
		deaf.Store(true)
		refs := w.corpus(4, 3, 100<<10)
		c.pullAll(c.nodes[:1], refs)
		time.Sleep(time.Minute)
		deaf.Store(false)
		if x := c.kept(c.nodes); x > 1.9 {
			t.Fatalf("%.2f copies are kept: everything was taken", x)
		}
		time.Sleep(2 * retryInterval)
		if x := c.kept(c.nodes); x < 1.99 || x > 2.01 {
			t.Errorf("%.2f copies are kept", x)
		}
	})
}

// TestNamesNotHeard checks that the sender notices if tags reached no member.
func TestNamesNotHeard(t *testing.T) {
	inBubble(t, "", func(t *testing.T) {
		w := newRegistry()
		c := newClusterOf(t, w, 2, 2)
		deaf := c.nodes[1].deaf(namesPath)
		deaf.Store(true)
		c.pullAll(c.nodes[:1], []cache.Ref{w.image("library/app", "1")})
		if c.nodes[0].copies.sendAllTags(t.Context()) {
			t.Error("all has been told, and nobody has heard it")
		}
		deaf.Store(false)
		if !c.nodes[0].copies.sendAllTags(t.Context()) {
			t.Error("not all has been told, and everybody has heard it")
		}
	})
}

// TestGivenPinsAreForgotten checks that the memory for sent pins is bounded if the same pins are made again and again.
func TestGivenPinsAreForgotten(t *testing.T) {
	inBubble(t, "", func(t *testing.T) {
		c := newClusterOf(t, newRegistry(), 2, 2)
		given := map[string]time.Time{"long ago": time.Now(), "just now": time.Now().Add(rebalanceInterval)}
		c.nodes[0].copies.replicatePins(t.Context(), c.nodes[0].view.Load(), c.nodes[0].store.Pins(), given)
		if len(given) != 1 || given["just now"].IsZero() {
			t.Errorf("%v", given)
		}
	})
}
