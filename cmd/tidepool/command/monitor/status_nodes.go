package monitor

import (
	"cmp"
	"slices"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/nodes"
)

// nodes shows whether a new Kubernetes node could start during an outage, and what bypasses the cache.
func (p page) nodes(r *nodes.Report) {
	if r == nil {
		return
	}
	for _, v := range r.Clusters {
		p.head(cmp.Or(v.List, "kubernetes") + ": " + nodes.Summary(v))
		for _, fact := range nodes.Evidence(v) {
			p.row(plainly, "- "+fact)
		}
		level := plainly
		if nodes.NeedsAttention(v) {
			level = fair
		}
		for _, reason := range slices.Concat(v.Obstacles, v.Doubts) {
			p.row(level, "- "+reason)
		}
		if v.Unseen > 0 {
			p.row(fair, nodes.Bypassing(v))
		}
	}
	if len(r.Denied) > 0 {
		p.row(fair, nodes.Denials(r))
		p.row(fair, "- "+nodes.DeniedAdvice)
	}
}
