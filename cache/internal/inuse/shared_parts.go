package inuse

import (
	"context"
	"slices"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// Content that is copied between members arrives with the permission of one repository. Other repositories may share it, as they do base
// layers and promoted images, and for them the copy is useless in an outage. A part's owner and its standby therefore request the missing
// permissions as they would for a pull: the standby from the owner, and the owner from the registry or, if that is down, from other members.

// roundsBeforeRegistry is how many attempts an owner skips, which takes about a minute. A previous owner usually sends the permissions by then.
const roundsBeforeRegistry = 3

func (r *replicator) storedPartsOf(x *Record) (parts []Ref) {
	if r.options.Peers == nil || !x.isActive(r.now()) || r.policy.ByCaller(x.Registry) {
		return nil
	}
	for i, d := range x.Stored.Parts[:x.Stored.Manifests+x.Stored.Blobs] {
		if r.disk.Holds(d) {
			parts = append(parts, x.Stored.entry(i).in(x.Ref()))
		}
	}
	return parts
}

// schedulePermissions queues an image if this member lacks the permission for a part that it stores for the cluster.
func (r *replicator) schedulePermissions(x *Record) {
	if slices.ContainsFunc(r.storedPartsOf(x), r.lacksPermission) {
		r.queue.Add(x.Ref(), 0)
		r.queue.Wake()
	}
}

// shareArrivals calls schedulePermissions for the images that use a part which has arrived since a plan was made.
func (r *replicator) shareArrivals(since *plan) {
	arrived := map[Digest]bool{}
	for _, d := range since.awaited {
		if r.disk.Holds(d) {
			arrived[d] = true
		}
	}
	if len(arrived) == 0 {
		return
	}
	for _, x := range r.plan().records {
		if slices.ContainsFunc(x.Stored.Parts, func(d Digest) bool { return arrived[d] }) {
			r.schedulePermissions(x)
		}
	}
}

func (r *replicator) lacksPermission(part Ref) bool {
	req := Request{Ref: part}
	switch {
	case !r.disk.Holds(part.Digest), r.planner.roleFor(part) == bystander:
		return false
	case r.permissions.Access.IsConfirmed(req), r.permissions.IsGranted(req), r.permissions.Refusals.Last(part) != nil:
		return false
	}
	return !r.owns(part) || r.options.Complete() // without completion, the registry is asked only for clients
}

// fetchPermissions works on the queued images until ctx ends.
func (r *replicator) fetchPermissions(ctx context.Context) {
	r.queue.Run(ctx, r.queue.Keys, func(ctx context.Context, names []Ref) {
		for _, name := range names {
			r.queue.Try(name, quietTime, lastRetry, func(failures int) bool {
				return r.permit(ctx, r.records.Find(name), failures >= roundsBeforeRegistry)
			})
		}
	})
}

// permit requests the missing permissions of an image, and reports whether nothing has to be tried again.
func (r *replicator) permit(ctx context.Context, x *Record, mayAskRegistry bool) (isDone bool) {
	isDone = true
	for _, part := range r.storedPartsOf(x) {
		switch {
		case !r.lacksPermission(part):
			continue
		case r.owns(part) && !mayAskRegistry:
			isDone = false
			continue
		case r.owns(part):
			_ = system.Sleep(ctx, fetchPause) // the request reports a cancellation
		}
		// In an outage, a request for public content succeeds even without a permission.
		if err := r.fetchPart(ctx, part); !content.IsAbsent(err) && r.lacksPermission(part) {
			r.log.Debug("cannot get the permission for a part of an image in use", zap.Stringer("part", part), zap.Error(err))
			return false
		}
	}
	return isDone
}
