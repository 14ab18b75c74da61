package doctor

import (
	"context"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/feature/nodes"
)

// nodes reports Kubernetes pulls that work today, but would fail in an outage.
func (e Examination) nodes(ctx context.Context) (found []Finding) {
	r := e.status(ctx).Nodes
	if r == nil {
		return nil
	}
	if len(r.Denied) > 0 {
		found = append(found, mild(problem("pull secrets", nodes.DeniedAdvice, "%s", nodes.Denials(r))))
	}
	for _, v := range r.Clusters {
		if nodes.NeedsAttention(v) {
			reasons := slices.Concat(v.Obstacles, v.Doubts)
			found = append(found, mild(problem(strings.TrimSpace("new nodes "+v.List), strings.Join(reasons, "; "), "%s", nodes.Summary(v))))
		}
		if v.Unseen > 0 {
			const remedy = "if they have pulled images since they were configured, restart their containerd"
			found = append(found, mild(problem("nodes "+v.List, remedy, "%s", nodes.Bypassing(v))))
		}
	}
	return found
}
