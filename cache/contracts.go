package cache

import (
	"fmt"

	"github.com/tidepool-oci/tidepool/cache/internal/hosted"
	"github.com/tidepool-oci/tidepool/cache/internal/inuse"
)

var _ hosted.Lists = cacheForBucket{}

// The interfaces below cache/internal are out of reach for the server's packages, so the compiler cannot check that those implement
// them. The server calls these methods when it starts instead.

// CheckPeers returns an error unless peers has all the optional methods of InUseOptions.Peers.
func (wiring) CheckPeers(peers any) error {
	if _, ok := peers.(inuse.ClusterPeers); !ok {
		return fmt.Errorf("%T does not implement inuse.ClusterPeers: this is a bug, please report it", peers)
	}
	return nil
}

// CheckWarmStore returns an error unless a warmer can ask store about content that is stored elsewhere.
func (wiring) CheckWarmStore(store any) error {
	if _, ok := store.(hosted.DistributedStore); !ok {
		return fmt.Errorf("%T does not implement hosted.DistributedStore: this is a bug, please report it", store)
	}
	return nil
}
