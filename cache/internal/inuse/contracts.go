package inuse

import "time"

// ClusterPeers has all the methods that Peers may implement in addition. The server checks its Peers against it when it starts.
type ClusterPeers interface {
	ring
	placement
	pinFinder
}

// pinFinder is what Peers may implement in addition, to report the pins of other members.
type pinFinder interface {
	PinnedAs(tag Ref) (d Digest, asOf time.Time)
}
