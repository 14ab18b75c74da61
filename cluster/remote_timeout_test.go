package cluster

import (
	"net/http"
	"testing"
	"time"
)

// TestMinTimeout checks that slow members are skipped by default, and waited for if MinTimeout is longer than their delay.
func TestMinTimeout(t *testing.T) {
	const delay = 5 * time.Second
	for minTimeout, wantSkipped := range map[time.Duration]bool{0: true, time.Minute: false} {
		inBubble(t, minTimeout.String(), func(t *testing.T) {
			w := newRegistry()
			refs := w.corpus(4, 2, 1<<10)
			c := newCluster(t, w, 2)
			asker, slow := c.nodes[0], c.nodes[1]
			asker.router.Remotes.MinTimeout = minTimeout
			peer := slow.handler()
			slow.setHandler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				select {
				case <-time.After(delay):
					peer.ServeHTTP(w, r)
				case <-r.Context().Done():
				}
			}))

			c.pullAll([]*node{asker}, refs)
			if s := asker.router.Stats(); s.Asked == 0 || (s.Silent > 0) != wantSkipped {
				t.Errorf("pulls: %+v, want skipped = %v", s, wantSkipped)
			}
			if _, answered := asker.router.Remotes.Doing(t.Context(), asker.view.Load())[slow.Name]; answered == wantSkipped {
				t.Errorf("status: answered = %v, want %v", answered, !wantSkipped)
			}
		})
	}
}
