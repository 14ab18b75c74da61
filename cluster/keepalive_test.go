package cluster

import (
	"net/http"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// TestGoneWhileItAsks checks that a request does not wait long for a member whose host dies after its first 103
// response. The connection does not break in this case.
func TestGoneWhileItAsks(t *testing.T) {
	inBubble(t, "", func(t *testing.T) {
		w := newRegistry()
		refs := w.corpus(5, 3, 100<<10)
		c := newCluster(t, w, 3)
		c.nodes[2].setHandler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.WriteHeader(http.StatusEarlyHints)
			<-r.Context().Done()
		}))
		began := time.Now()
		c.pullAll(c.nodes[:2], refs)
		if took := time.Since(began); took < keepaliveTimeout || took > 2*keepaliveTimeout {
			t.Errorf("it took %v", took)
		}
	})
}

// TestSigns checks that a request waits for the owner if the registry takes much longer to respond than a member may.
func TestSigns(t *testing.T) {
	testenv.Slow(t)
	for _, slow := range []time.Duration{2 * time.Second, 5 * keepaliveTimeout} {
		inBubble(t, slow.String(), func(t *testing.T) {
			w := newRegistry()
			w.slow = slow
			refs := w.corpus(4, 2, 100<<10)
			c := newCluster(t, w, 4)
			c.pullAll(c.nodes, refs)
			if n, what := most(w.gets); n != 1 {
				t.Errorf("%s was fetched %d times", what, n)
			}
			if s := c.nodes[0].router.Stats(); s.Silent > 0 || s.Held > 0 {
				t.Errorf("members were taken for dead: %+v", s)
			}
		})
	}
}
