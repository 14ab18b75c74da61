// Package cluster makes one cache of several tidepool instances. Each object is downloaded and stored by the member that
// owns it, and sent to the others. Join finds the members by gossip, and a Ring assigns objects to them. A Router is the cache's Source,
// and requests objects from their owners; a Peer serves those requests. Copies keeps replicas, and Claims orders pushes.
//
// For an ordinary request, the Router asks these places in order (see route.go):
//
//  1. the member that keeps the blob for this zone;
//  2. the owner, or the next member on the ring that responds;
//  3. previous owners, if this member is the owner or the owner cannot reach the registry;
//  4. the registry, and if that is slow or down, previous owners again, for what they would serve in an outage.
//
// If all of them fail, it tries members that were skipped for sending corrupt bytes, and then members that may have the object from a push.
//
// Four kinds of request take another way. Pushed content comes from the members that store its repository, and pinned content from any
// member. An offered replica comes from the member that offered it. A client's own credentials never leave the member that received them,
// so that member asks the registry itself.
package cluster
