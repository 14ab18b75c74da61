package node

import (
	"maps"
	"slices"
	"time"
)

// gossipDelay is more than gossip needs to notice a crash. An operator may declare a member lost before that.
const gossipDelay = time.Minute

// DeclareLost records when an operator last declared each of these members lost. Gossip keeps looking for them.
func (n *Node) DeclareLost(declared map[string]time.Time) { n.declaredLost.Store(&declared) }

// Unreachable returns the members that have stopped responding without leaving, and since when. It omits those that an operator has
// declared lost since. Every view of missing members uses it.
func (n *Node) Unreachable() map[string]time.Time {
	all := n.Gossip.Lost()
	if declared := n.declaredLost.Load(); declared != nil {
		maps.DeleteFunc(all, func(name string, since time.Time) bool { return since.Before((*declared)[name].Add(gossipDelay)) })
	}
	return all
}

// Down returns the names of the unreachable members, the latest first.
func (n *Node) Down() []string {
	since := n.Unreachable()
	names := slices.SortedFunc(maps.Keys(since), func(a, b string) int { return since[b].Compare(since[a]) })
	return slices.DeleteFunc(names, n.IsThere)
}
