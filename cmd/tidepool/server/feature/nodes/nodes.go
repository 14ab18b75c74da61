// Package nodes reports whether a new Kubernetes node could start during an outage, and which nodes bypass the cache. It compares what a
// cluster's image list says about its nodes with the requests that have come from them, and says yes only on evidence: all boot images pass
// a dry run, and a node has got its own through tidepool.
package nodes

import (
	"context"
	_ "embed"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/workloads"
	"github.com/tidepool-oci/tidepool/proxy/admin"
)

// Suffix follows the path of a list in the route for its nodes.
const Suffix = "/nodes"

// maxNodes is twice what Kubernetes supports.
const maxNodes = 10_000

type service struct {
	feature.Base
	*feature.Host

	clusters  *shared.List[*fact] // by the name of their list
	sightings *shared.List[*fact] // see sighting
	recent    recent

	watched  atomic.Pointer[watchlist] // nil: no cluster is known
	watching sync.Mutex                // held while it is replaced
}

// New makes the feature.
func New(h *feature.Host, _ *feature.Wiring) (feature.Feature, error) { return &service{Host: h}, nil }

// Start shares both lists with the other members.
func (s *service) Start() error {
	s.clusters = s.openFacts("nodes")
	s.sightings = s.openFacts("nodes-seen")
	s.watchBootImages()
	s.Go(func(ctx context.Context) { system.Follow(ctx, s.clusters.Changed, s.watchBootImages) }) // other members may get a list
	s.Go(s.maintainSightings)
	return nil
}

//go:embed openapi.yaml
var description string

func (s *service) Serve(l *feature.Live, r *feature.Routes) error {
	r.Describe(description, workloads.Cluster{})
	r.Observe(s.observe)
	if s.Live() != l { // a reload may have added the registry of a boot image
		r.Begin(s.watchBootImages)
	}
	s.HandleList(l, r, Suffix, func(w http.ResponseWriter, req *http.Request) {
		admin.Ordered(func(ctx context.Context, c workloads.Cluster) (map[string]int, error) {
			return map[string]int{"schema": feature.Schema}, s.replace(ctx, req.PathValue("name"), c)
		})(w, req)
	})
	return nil
}

// replace saves the nodes of a list. Members that do not respond get them later.
func (s *service) replace(ctx context.Context, list string, c workloads.Cluster) error {
	if err := feature.CheckListName(list); err != nil {
		return err
	}
	if len(c.Nodes) > maxNodes {
		return fmt.Errorf("a list may have %d nodes, and this one has %d", maxNodes, len(c.Nodes))
	}
	f := &fact{Of: list, At: s.Now().UTC(), Cluster: &c}
	was, ok := s.clusters.Get(list)
	if ok {
		f.At = shared.Later(f.At, was.At)
	}
	f.History = s.nextHistory(was, c)
	_, err := s.clusters.Add(f)
	s.watchBootImages()
	s.clusters.Tell(ctx)
	return err
}

// knownClusters returns those that have nodes, by the names of their lists.
func (s *service) knownClusters() map[string]*fact {
	all := map[string]*fact{}
	for _, f := range s.clusters.All() {
		if f.Cluster != nil && len(f.Cluster.Nodes) > 0 {
			all[f.Of] = f
		}
	}
	return all
}
