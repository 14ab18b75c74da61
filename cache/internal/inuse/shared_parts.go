package inuse

import (
	"context"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/system"
)

// Content that is copied between members arrives with the permission of one repository. Other repositories may share it, as they do base
// layers and promoted images, and for them the copy is useless in an outage. A part's owner and its standby therefore request the missing
// permissions as they would for a pull: the standby from the owner, and the owner from the registry or, if that is down, from other members.

// roundsBeforeRegistry is how many attempts an owner skips, which takes about a minute. A previous owner usually sends the permissions by then.
const roundsBeforeRegistry = 3

// StoredParts returns the parts of complete images that are stored here, once for each repository, the most important first.
func (u *Tracker) StoredParts() (parts []Ref) {
	if u == nil {
		return nil
	}
	seen := map[Ref]bool{}
	for _, x := range u.plan().records {
		for _, part := range u.storedPartsOf(x) {
			if !seen[part] {
				seen[part] = true
				parts = append(parts, part)
			}
		}
	}
	return parts
}

func (u *Tracker) storedPartsOf(x *Record) (parts []Ref) {
	if u.options.Peers == nil || !x.isActive(u.now()) || u.policy.ByCaller(x.Registry) {
		return nil
	}
	for i, d := range x.Stored.Parts[:x.Stored.Manifests+x.Stored.Blobs] {
		if u.disk.Holds(d) {
			parts = append(parts, x.Stored.entry(i).in(x.Ref()))
		}
	}
	return parts
}

// schedulePermissions queues an image if this member lacks the permission for a part that it stores for the cluster.
func (u *Tracker) schedulePermissions(x *Record) {
	if !slices.ContainsFunc(u.storedPartsOf(x), u.lacksPermission) {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.unpermitted[x.Ref()] = backoff{}
	wake(u.permitters.wake)
}

// shareArrivals calls schedulePermissions for the images that use a part which has arrived since a plan was made.
func (u *Tracker) shareArrivals(since *plan) {
	arrived := map[Digest]bool{}
	for _, d := range since.awaited {
		if u.disk.Holds(d) {
			arrived[d] = true
		}
	}
	if len(arrived) == 0 {
		return
	}
	for _, x := range u.plan().records {
		if slices.ContainsFunc(x.Stored.Parts, func(d Digest) bool { return arrived[d] }) {
			u.schedulePermissions(x)
		}
	}
}

func (u *Tracker) lacksPermission(part Ref) bool {
	req := Request{Ref: part}
	switch {
	case !u.disk.Holds(part.Digest), u.planner.roleFor(part) == bystander:
		return false
	case u.permissions.Access.IsConfirmed(req), u.permissions.IsGranted(req), u.permissions.Refusals.Last(part) != nil:
		return false
	}
	return !u.owns(part) || u.options.Complete() // without completion, the registry is asked only for clients
}

// duePermissions returns the queued images that are due, and how long it is until the next one is.
func (u *Tracker) duePermissions() (due []*Record, wait time.Duration) {
	u.mu.Lock()
	defer u.mu.Unlock()
	wait = 24 * time.Hour
	for name, retry := range u.unpermitted {
		if left := time.Until(retry.next); left > 0 {
			wait = min(wait, left)
		} else {
			due = append(due, Of(name))
		}
	}
	return due, wait
}

// fetchPermissions works on the queued images of one registry.
func (u *Tracker) fetchPermissions(ctx context.Context, images []*Record) {
	for _, x := range images {
		name := x.Ref()
		u.mu.Lock()
		retry := u.unpermitted[name]
		delete(u.unpermitted, name) // first, because further parts may arrive meanwhile
		u.mu.Unlock()
		if u.permit(ctx, u.records.Find(name), retry.failures >= roundsBeforeRegistry) {
			continue
		}
		retry.fail(quietTime, lastRetry)
		u.mu.Lock()
		if _, isQueued := u.unpermitted[name]; !isQueued {
			u.unpermitted[name] = retry
		}
		u.mu.Unlock()
	}
}

// permit requests the missing permissions of an image, and reports whether nothing has to be tried again.
func (u *Tracker) permit(ctx context.Context, x *Record, mayAskRegistry bool) (isDone bool) {
	isDone = true
	for _, part := range u.storedPartsOf(x) {
		switch {
		case !u.lacksPermission(part):
			continue
		case u.owns(part) && !mayAskRegistry:
			isDone = false
			continue
		case u.owns(part):
			_ = system.Sleep(ctx, fetchPause) // the request reports a cancellation
		}
		// In an outage, a request for public content succeeds even without a permission.
		if err := u.fetchPart(ctx, part); !content.IsAbsent(err) && u.lacksPermission(part) {
			u.log.Debug("cannot get the permission for a part of an image in use", zap.Stringer("part", part), zap.Error(err))
			return false
		}
	}
	return isDone
}
