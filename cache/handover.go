package cache

import (
	"fmt"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// This file is the cache's side of moving content to another member of a cluster.

// Transferable is Inventory for a move. It includes content whose permission has expired, because that is still served in an outage, and
// lists content once for each repository that it may be read from. Public content that is not in use is listed only once for each registry.
func (c wiring) Transferable(skip, n int) (objects []StoredObject, more bool) {
	var registries []string // for which the current object is listed
	return c.inventory(skip, n, func(ref Ref, confirmed time.Time, isFirst bool) bool {
		if isFirst {
			registries = registries[:0]
		}
		if c.policy.SavesGrants(ref.Registry) {
			return true
		}
		if c.policy.ByCaller(ref.Registry) || c.policy.InBucket(ref.Registry) {
			return isFirst && c.policy.Unexpired(ref.Registry, confirmed)
		}
		if slices.Contains(registries, ref.Registry) && !c.inUse.HasPart(ref) {
			return false
		}
		isServable := c.permissions.IsGranted(Request{Ref: ref}) || c.permissions.Refusals.WithinLimits(ref, confirmed)
		if isServable && !c.policy.Private(ref.Registry) {
			registries = append(registries, ref.Registry)
		}
		return isServable
	})
}

// Lacks reports whether this cache needs the bytes of an object, or a permission for it, to serve it in an outage.
func (c wiring) Lacks(ref Ref) bool {
	outlastsOutage := !c.policy.ByCaller(ref.Registry) || c.policy.SavesGrants(ref.Registry)
	isCached := !c.policy.Hosted(ref.Registry) && !c.permissions.IsPinned(Request{Ref: ref})
	isUnconfirmed := outlastsOutage && !c.permissions.Access.IsConfirmed(Request{Ref: ref})
	needsPermission := isUnconfirmed && (c.policy.Private(ref.Registry) || isCached && c.inUse.HasPart(ref))
	isProven := c.permissions.Access.IsProven(ref.Registry, ref.Digest) // the bytes may have come from another registry
	needsProof := isCached && outlastsOutage && !isProven
	return needsPermission || needsProof || !c.disk.Holds(ref.Digest)
}

// Adopt calls fetch to store an object that another member gives up. The error is ErrNoRoom if that would displace the only copy of
// something that ranks as high. The permission for the object expires when it would have at the other member.
func (c wiring) Adopt(x StoredObject, fetch func() error) error {
	if !c.disk.Holds(x.Ref.Digest) {
		if done, ok := c.disk.EvictCopiesFor(x.Size); ok {
			defer done()
		} else if !c.inUse.MayDisplace(x.Ref.Digest) {
			return fmt.Errorf("%s: %w", x.Ref, content.ErrNoRoom)
		}
	}
	earlier := c.permissions.Access.ConfirmedAt(Request{Ref: x.Ref})
	if err := fetch(); err != nil || x.Confirmed.IsZero() {
		return err
	}
	c.permissions.Access.Backdate(x.Ref, earlier, x.Confirmed)
	return nil
}

// ConfirmedAt returns when the registry last confirmed private content, so that another member's copy expires no later than this one. It is
// zero for content whose permission does not expire.
func (c wiring) ConfirmedAt(ref Ref) time.Time { return c.permissions.ConfirmedForMembers(ref) }
