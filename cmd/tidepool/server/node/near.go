package node

import (
	"slices"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster"
	"github.com/tidepool-oci/tidepool/cluster/membership"
)

// IsNear reports whether cluster.Router would find stored content at this member. Before the registry, an owner asks the next two
// members, and the one that would own the content without it. That one may be further back, because other zones come first.
func IsNear(v *membership.View, part content.Ref) bool {
	isSelf := func(m cluster.Member) bool { return m.Name == v.Self }
	key := cluster.KeyOf(part)
	owners := v.Ring.Owners(key, 3)
	if len(owners) == 0 {
		return false
	}
	isNotOwner := func(m cluster.Member) bool { return m.Name != owners[0].Name }
	return slices.ContainsFunc(owners, isSelf) || slices.ContainsFunc(v.Ring.Among(key, 1, isNotOwner), isSelf)
}
