package cluster

import (
	"fmt"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// TestHalfHeard checks pulls while only some members know of a change, in all combinations. There is no deadlock, each
// pull ends, and each object is fetched at most twice: by the old and by the new owner.
func TestHalfHeard(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, change := range []string{"one joins", "one is gone"} {
		for heard := range 1 << 3 { // of the three that stay
			inBubble(t, fmt.Sprintf("%s, %03b", change, heard), func(t *testing.T) {
				testenv.ExtendedUnless(t, heard == 0b011)
				w := newRegistry()
				w.slow, w.pace = time.Second, 20*time.Millisecond
				refs := w.corpus(3, 2, 80<<10)
				c := newCluster(t, w, 4)
				few, all := map[string]Member{}, map[string]Member{}
				for i, n := range c.nodes {
					all[n.Name] = n.Member
					if i < 3 {
						few[n.Name] = n.Member
					}
				}
				before, after, asked := few, all, c.nodes
				if change == "one is gone" {
					before, after, asked = all, few, c.nodes[:3]
					c.nodes[3].stop()
				}
				c.nodes[3].sees(all)
				for i, n := range c.nodes[:3] {
					n.sees(before)
					if heard>>i&1 == 1 {
						n.sees(after)
					}
				}
				began := time.Now()
				c.pullAll(asked, refs)
				if took := time.Since(began); took > 20*time.Second {
					t.Errorf("it took %v", took)
				}
				if n, what := most(w.gets); n > 2 {
					t.Errorf("%s was fetched %d times", what, n)
				}
			})
		}
	}
}
