package cluster

import (
	"testing"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/sourcetest"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cluster/membership"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// TestRouterIsSource runs the tests of all sources on a Router: at the owner of all content, and at a member that asks the owner.
func TestRouterIsSource(t *testing.T) {
	testenv.Slow(t)
	for owner, name := range []string{"the owner", "another member"} {
		t.Run(name, func(t *testing.T) {
			sourcetest.Run(t, func(t *testing.T, s *sourcetest.Stock) content.Source {
				hub := upstream.Config{Name: s.Registry, Endpoints: []string{origintest.Serve(t, s.Origin()).URL}}
				registries, err := upstream.New([]upstream.Config{hub}, upstream.Options{})
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { _ = registries.Close() })
				c := newCluster(t, nil, 0)
				c.registries = registries
				c.add()
				c.add()
				c.agree()
				for _, n := range c.nodes {
					n.view.Store(&membership.View{Self: n.Name, Ring: NewRing([]Member{c.nodes[owner].Member}), Members: n.view.Load().Members})
				}
				return c.nodes[0].router
			})
		})
	}
}
