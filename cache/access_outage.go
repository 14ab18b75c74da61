package cache

import "time"

// This file decides about permissions that were given to tidepool's own credentials, while the registry cannot confirm them.
// callers_outage.go does the same for clients' own credentials.

// isAllowedIfDown reports whether req may be served if its registry cannot be asked.
func (c *Cache) isAllowedIfDown(req Request) bool {
	if c.byCaller(req.Ref.Registry) {
		return c.allowsCallerIfDown(req)
	}
	last, was := c.lastAccess(req)
	return was && !c.inBucket(req.Ref.Registry) && c.resolver.MayServeIfDown(req.Ref, last.at)
}

// servesIfDown reports whether content is on the disk, and authorize would allow it if its registry were down.
func (c *Cache) servesIfDown(req Request) bool {
	ref := req.Ref
	if c.byCaller(ref.Registry) && !c.wasInRepository(req) && !c.hasAccess(req) {
		return false // a caller's permission covers only what the repository is known to have
	}
	return c.disk.Holds(ref.Digest) &&
		(c.hasAccess(req) || c.provenBy(ref.Registry, ref.Digest) && (c.isAllowedIfDown(req) || c.allowIfUnreachable(ref, ErrUnavailable) == nil))
}

// isAllowedUnasked reports whether stored content may be served without a request to its registry.
func (c *Cache) isAllowedUnasked(req Request) bool {
	switch {
	case c.hasAccess(req):
		return true
	case !req.IsDown || !req.HeldOnly:
		return false
	case c.byCaller(req.Ref.Registry): // the other member has checked its client's saved permission
		return req.Caller == Member && c.ifDown(req.Ref.Registry) > 0 && c.wasInRepository(req)
	}
	return c.servesIfDown(req)
}

// mayServeTagIfDown is isAllowedIfDown for a tag or a list that was last confirmed at a time.
func (c *Cache) mayServeTagIfDown(req Request, at time.Time) bool {
	if c.byCaller(req.Ref.Registry) {
		return c.isAllowedIfDown(req)
	}
	return c.resolver.MayServeIfDown(req.Ref, at)
}

// renewEvery limits how often a confirmed tag rewrites the permissions of its parts.
const renewEvery = time.Minute

// renewImage extends the permissions of all parts of an image that the registry has confirmed.
func (c *Cache) renewImage(image Request, at time.Time) {
	if c.renewed.isActive(image) {
		return
	}
	c.renewed.begin(image, renewEvery)
	manifests, blobs := c.catalog.Contents(image.Ref.Digest)
	c.renew(image.Ref, append(manifests, blobs...), at)
}

// renew extends the permissions that content already has in a repository. It never creates one, because a manifest can name somebody
// else's private blob.
func (c *Cache) renew(repo Ref, parts []Digest, at time.Time) {
	c.revoking.Lock()
	defer c.revoking.Unlock()
	for _, d := range parts {
		for _, ref := range []Ref{repo.Blob(d), repo.Repository().At(d)} {
			if last, ok := c.lastAccess(Request{Ref: ref}); ok && last.at.Before(at) {
				c.metadata.Put(accessRecordKey(Request{Ref: ref}), accessRecord{at: at, size: last.size}.encode())
			}
		}
	}
}

// confirmImage records the permission for the manifest of a tag that the registry has confirmed.
func (c *Cache) confirmImage(image Request, n tagRecord) {
	if c.resolver.WasDeniedAfter(image.Ref, n.AsOf) { // another member has handed over an old record
		return
	}
	if !c.private(image.Ref.Registry) || c.byCaller(image.Ref.Registry) {
		c.recordAccess(image, n.Size)
		return
	}
	// Another member's answer may be old, and the clock may have been set back.
	if last, _ := c.lastAccess(image); last.at.Before(n.AsOf) || last.at.After(c.o.Now()) {
		c.metadata.Put(accessRecordKey(image), accessRecord{at: n.AsOf, size: n.Size}.encode())
		c.renewImage(image, n.AsOf)
	}
}
