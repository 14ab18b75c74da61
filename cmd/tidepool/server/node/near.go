package node

import (
	"fmt"
	"slices"
	"strings"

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

// IsFirst reports whether the ring gives a name or a part to this member, whether or not the members can reach each other.
func IsFirst(v *membership.View, ref content.Ref) bool {
	owners := v.Ring.Owners(cluster.KeyOf(ref), 1)
	return len(owners) == 0 || owners[0].Name == v.Self
}

// RingID is equal at members that have the same ring.
func RingID(v *membership.View) string {
	var members []string
	for _, m := range v.Ring.All() {
		members = append(members, fmt.Sprint(m.Name, " ", m.Weight))
	}
	slices.Sort(members)
	return content.Sum([]byte(strings.Join(members, "\n"))).Hex()
}
