package cluster

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cluster/internal/transport"
	"github.com/tidepool-oci/tidepool/cluster/membership"
)

// older is a member of an older version, which does not support the request.
type older struct{ http.Handler }

func (o older) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == pinnedPath {
		http.NotFound(w, r)
		return
	}
	o.Handler.ServeHTTP(w, r)
}

// TestPinned checks that each member can list the pins of all, by tag, by digest and by repository, and the members
// that did not respond.
func TestPinned(t *testing.T) {
	inBubble(t, "", func(t *testing.T) {
		w := newRegistry()
		refs := w.corpus(2, 2, 100<<10)
		c := newClusterOf(t, w, 5, 2)
		c.nodes[4].setHandler(older{c.nodes[4].handler()})
		c.pullAll(c.nodes, refs)
		mine := c.nodes[0]
		mine.pin(t, refs[:3])
		time.Sleep(2 * time.Minute) // until another member has a copy
		image, layer := refs[0], refs[1]
		whole := image
		whole.Tag = ""
		other := refs[3]
		scopes := []cache.Ref{image, other, whole, {Registry: layer.Registry, Repo: layer.Repo, Kind: cache.KindManifest, Digest: layer.Digest}}
		for range maxObjects { // sent in two parts
			scopes = append(scopes, other)
		}
		pins, silent := c.nodes[3].router.Remotes.Pinned(t.Context(), c.nodes[3].view.Load(), append(scopes, image))
		if !slices.Equal(silent, []string{"m4"}) {
			t.Errorf("silent are %v", silent)
		}
		by := map[int][]string{}
		for _, p := range pins {
			home, owner := HomeOf(p)
			if home != "m0" || owner != "test" || p.Ref != image || p.Parts != nil {
				t.Errorf("%+v, of %s for %s", p, home, owner)
			}
			by[p.Scope] = append(by[p.Scope], p.Member)
		}
		for _, scope := range []int{0, 2, 3, len(scopes)} {
			if !slices.Contains(by[scope], "m0") {
				t.Errorf("pinned of %v at %v", scope, by[scope])
			}
			delete(by, scope)
		}
		if len(by) > 0 {
			t.Errorf("and pinned is %v", by)
		}
	})
}

// TestPinnedForMany checks that the pins of fifty members that are gone are all listed, with names of the maximum
// length.
func TestPinnedForMany(t *testing.T) {
	inBubble(t, "", func(t *testing.T) {
		c := newCluster(t, newRegistry(), 2)
		n := c.nodes[1]
		long := func(n int) string { return strings.Repeat("x", n) }
		ref := cache.Ref{Registry: long(59) + ".com", Repo: "a/" + long(250), Kind: cache.KindManifest, Tag: long(128)}
		for i := range maxPinned {
			if err := n.store.Pin(t.Context(), cache.Pin{Ref: ref, Owner: HeldFor(fmt.Sprint(long(membership.MaxName-2), i), "rules")}); err != nil {
				t.Fatal(err)
			}
		}
		scopes := slices.Repeat([]cache.Ref{ref}, maxScopes+1)
		pins, silent := c.nodes[0].router.Remotes.Pinned(t.Context(), c.nodes[0].view.Load(), scopes)
		if len(pins) != len(scopes)*maxPinned || len(silent) > 0 || maxPinned < 50 {
			t.Errorf("%d pins of %d; silent are %v", len(pins), len(scopes)*maxPinned, silent)
		}
		b, err := json.Marshal(transport.PinOf(pins[0].Pin))
		if size := len(b) * maxScopes * maxPinned; err != nil || size > transport.MaxReplySize*9/10 {
			t.Errorf("an answer has %d bytes, %v", size, err)
		}
	})
}
