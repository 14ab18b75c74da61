package permission

import (
	"errors"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/catalog"
)

// This file turns a registry's responses to a caller into grants and denials.

func (c *Callers) record(req Request, sent Sent, a content.Answer, err error) {
	// A member may have answered tidepool's own request from a pinned or pushed copy, which does not make the manifest public.
	isManifestFromMember := req.Ref.Kind == content.KindManifest && a.Via != ""
	if req.Caller == "" && isManifestFromMember && c.savesFor(req) {
		return
	}
	c.recent.record(req, sent.monotonic, err)
	c.saveResponse(req, sent.wall, err)
}

// saveResponse saves or ends a grant. A grant dates from when its request began, so that it never outranks a denial that has overtaken
// it. A denial counts even if grants are not being saved at present, because a reload may turn that on again.
func (c *Callers) saveResponse(req Request, began time.Time, err error) {
	repo := req.Ref.Repository()
	savesManifest := req.Ref.Kind == content.KindManifest && c.savesFor(req)
	switch {
	case req.Caller == Member, !c.policy.SavesGrants(repo.Registry) && !c.Saved.WasGranted(repo):
	case isGrant(err):
		if savesManifest {
			c.saveSoon(req, Grant(repo, began, nil))
		}
		if savesManifest && !req.Ref.Mutable() {
			c.saveSoon(req, Grant(req.Ref, began, nil))
		}
	case errors.Is(err, content.ErrDenied):
		c.endGrant(req)
	case errors.Is(err, content.ErrNotFound):
		if c.wasFound(req) { // some registries deny access this way
			c.endGrant(req)
		}
		if savesManifest {
			c.saveSoon(req, Denial(req.Ref, c.policy.Now()))
		}
	}
}

// wasFound reports whether the registry is known to have had what req asks for. A request for a tag that never existed must neither wait
// for a hash nor end a grant.
func (c *Callers) wasFound(req Request) bool {
	switch {
	case !req.Ref.Mutable() && c.access.IsConfirmed(req):
		return true
	case req.Ref.Kind != content.KindManifest:
		return false
	case c.queue.hasGrant(req):
		return true
	case !c.Saved.WasGranted(req.Ref):
		return false
	}
	ids := c.Hash(req)
	return ids == nil || c.Saved.Latest(req.Ref, ids).IsAllowed()
}

// denialWait is enough for a sync on a slow disk, and less than clients wait for a response.
const denialWait = 10 * time.Second

// endGrant records a denial. If that ends a grant, it returns only when the denial is on the disk, unless that hangs.
func (c *Callers) endGrant(req Request) {
	repo := req.Ref.Repository()
	now := c.policy.Now()
	if !c.Saved.WasGranted(repo) {
		c.saveSoon(req, Denial(repo, now)) // a partitioned member may have a grant
		return
	}
	ids := c.Hash(req)
	last := c.Saved.Latest(repo, ids)
	c.add(req, ids, Denial(repo, system.Later(now, last.Allowed))) // the granting member's clock may be ahead
	if ids == nil || last.IsAllowed() {
		c.store.Disk.WriteUnlessStalled(denialWait, func() { c.Flush() })
	}
}

// add records responses to req's credentials. If those could not be hashed, a denial counts for all credentials in that repository, so
// that nobody can keep a grant by keeping the hasher busy.
func (c *Callers) add(req Request, ids []Identity, responses ...Record) {
	if ids == nil {
		for _, r := range responses {
			if r.Name == "" && r.IsDenied() {
				c.Saved.Add([]Identity{Everyone}, Denial(req.Ref.Repository(), r.Denied))
			}
		}
		return
	}
	if req.Caller != "" {
		for _, id := range ids {
			c.callerOf.Add(registryIdentity{req.Ref.Registry, id}, req.Caller)
		}
	}
	c.Saved.Add(ids, responses...)
}

// applyDenial ends the grant in memory too, whichever member was denied.
func (c *Callers) applyDenial(r Record) {
	repo := Ref{Registry: r.Registry, Repo: r.Repo}
	if caller, ok := c.callerOf.Peek(registryIdentity{r.Registry, r.Who}); ok {
		c.recent.record(Request{Ref: repo, Caller: caller}, time.Time{}, content.ErrDenied)
	}
	if r.Who == Anonymous {
		c.recent.record(Request{Ref: repo}, time.Time{}, content.ErrDenied)
	}
}

// saveTag saves the record of a tag for req's credentials. With nil it deletes that.
func (c *Callers) saveTag(req Request, value []byte) {
	if tag, ok := catalog.DecodeTag(value); ok && c.savesFor(req) {
		c.saveSoon(req, Grant(req.Ref, tag.AsOf, value), Grant(req.Ref.At(tag.Digest), tag.AsOf, nil))
	} else if value == nil && c.Saved.WasGranted(req.Ref) {
		if last := c.Saved.Latest(req.Ref, c.hashed(req)); last.IsAllowed() {
			c.saveSoon(req, Unset(req.Ref, last.Allowed))
		}
	}
}

// Flush writes the saved grants to the disk, and reports whether that worked.
func (c *Callers) Flush() bool {
	err := c.Saved.Shared.Save()
	if err != nil {
		c.log.Error("cannot save the permissions for access_if_down; a restart would lose their last changes", zap.Error(err))
	}
	return err == nil
}

// Prune deletes expired grants, and the oldest ones if there are too many.
func (c *Callers) Prune() {
	if err := c.Saved.Prune(c.isExpired); err != nil {
		c.log.Warn("cannot delete expired permissions from the disk", zap.Error(err))
	}
}
