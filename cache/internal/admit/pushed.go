package admit

import (
	"context"
	"slices"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/hosted"
)

// Pushed and imported images are never quarantined, but their manifests need a signature like any other. Their blobs do not, because a push
// has to find its layers before there is a manifest to sign.

// forHosted returns the part of a rule that applies to a hosted registry, or nil. It is always the same pointer, which clearances compare.
func (r *AdmitRule) forHosted() *AdmitRule {
	if len(r.SignedBy) == 0 {
		return nil
	}
	if r.withoutAge.Load() == nil {
		r.withoutAge.CompareAndSwap(nil, &AdmitRule{
			Name: r.Name, DryRun: r.DryRun, SignedBy: r.SignedBy, SignaturesIn: r.SignaturesIn, HasExceptions: r.HasExceptions,
		})
	}
	return r.withoutAge.Load()
}

// isPushed reports whether content came from a client or an operator rather than from a registry, as far as this member knows.
func (c *Controller) isPushed(ref Ref) bool {
	return c.policy.HostedOrInBucket(ref.Registry) || c.pins.IsFromHere(ref) || c.permissions.IsLocalElsewhere(Request{Ref: ref})
}

// findPushed is isPushed, but may fetch a manifest, because a member without a replica learns only from the response where it came from.
func (c *Controller) findPushed(ctx context.Context, req Request) bool {
	if !c.isPushed(req.Ref) && c.policy.Clustered() && req.Ref.Kind == content.KindManifest {
		_, _ = c.manifests.Find(ctx, req) // after an error, it does not count as pushed
	}
	return c.isPushed(req.Ref)
}

// isPushedBlob reports whether ref is a pushed layer or configuration, rather than a pushed manifest that is requested as a blob.
func (c *Controller) isPushedBlob(ref Ref) bool {
	isManifest := func(x hosted.Part) bool { return x.Digest == ref.Digest && x.Ref.Kind == content.KindManifest }
	hasManifest := func(p hosted.Pin) bool { return slices.ContainsFunc(p.Parts, isManifest) }
	return ref.Kind == content.KindBlob && c.isPushed(ref) && !slices.ContainsFunc(c.pins.Holds(ref), hasManifest)
}

// isReadBySigner reports whether a client reads a pushed manifest that it may have to sign or delete. That must not clear it for others.
func (c *Controller) isReadBySigner(ctx context.Context, req Request) bool {
	return req.Signer && c.findPushed(ctx, req)
}

// mayBeSignedByPush reports whether an image's signature may have been pushed since it was last found missing. That of a pushed image may
// have gone to another member.
func (c *Controller) mayBeSignedByPush(image Ref, rule *AdmitRule) bool {
	hasAttachment := func(repo Ref) bool {
		isPushedTag := func(tag string) bool { return c.pins.IsPushed(repo.Tagged(tag)) }
		return len(c.pins.Referrers(repo.Referrers(image.Digest))) > 0 || slices.ContainsFunc(content.AttachedTags(image.Digest), isPushedTag)
	}
	return c.isPushed(image) || hasAttachment(image) || rule.SignaturesIn.Registry != "" && hasAttachment(rule.SignaturesIn)
}
