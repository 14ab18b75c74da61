package metrics

import "github.com/tidepool-oci/tidepool/cache"

func (to sink) inUse(r *cache.InUseReport) {
	if r == nil {
		return
	}
	to.gauge("images_in_use", "Images that clients have run or pulled within 30 days. In a cluster, each is counted by one member.", float64(r.InUse))
	to.gauge("images_safe", "Images in use that a new node could pull during an outage of their registries.", float64(r.Safe))
	for reason, n := range r.Reasons {
		to.with("reason", string(reason)).gauge("images_at_risk", "Images in use that would not survive an outage of their registries.", float64(n))
	}
}
