package admit

import (
	"context"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/store"
)

// A rule may have exceptions for some clients, so that a scanner can pull what is held back. Nothing is remembered of their requests by
// which others would get it.

// newest returns what the registry of a tag names. a is that, or the earlier image that the tag's owner has chosen.
func (c *Controller) newest(ctx context.Context, req Request, a store.Result) (store.Result, error) {
	var d Digest
	if a.Reason.Is(content.NewerWaits) || a.Reason.Is(content.NewerUnsigned) {
		d = a.Reason.Newest
	} else if held := c.HeldTag(req.Ref); held.Served == a.Digest && !c.policy.Owns(req.Ref) {
		d = held.Newest
	}
	if d.IsZero() || c.pins.IsFromHere(req.Ref.At(a.Digest)) {
		return a, nil
	}
	a.Reason = nil
	newest, err := c.manifests.ManifestOf(ctx, req, d)
	return a.WithContent(newest), err
}

// mayBeScanned reports whether a blob belongs to no image that the history knows, although a scanner may have pulled one with it.
func (c *Controller) mayBeScanned(ctx context.Context, ref Ref, rule *AdmitRule) bool {
	return rule.HasExceptions && ref.Kind == content.KindBlob && len(c.knownParents(c.admissions.history, ref)) == 0 && !c.isAdmittedElsewhere(ctx, ref)
}

func (c *Controller) isWithheldAnywhere(ctx context.Context, blob Ref) bool {
	return c.Withholds(ctx, blob) || c.o.WithheldElsewhere != nil && c.o.WithheldElsewhere(ctx, blob)
}

// Withholds reports whether this member knows a blob only as a part of images that are too new.
func (c *Controller) Withholds(ctx context.Context, blob Ref) bool {
	rule, req := c.RuleOf(blob), Request{Ref: blob, For: content.ForMember, HeldOnly: true}
	if rule == nil || rule.Age == 0 {
		return false
	}
	images := c.parentsIn(req)
	isServed := func(d Digest) bool { return c.passesAge(blob.Repository().At(d), rule) }
	return len(images) > 0 && !slices.ContainsFunc(images, isServed) && !c.isAttachment(ctx, req)
}

// announceEvery is how often it is told that clients ask for a digest that is held back.
const announceEvery = time.Hour

// reportWithheldDigest tells that an image is refused which no tag has given, so that it is scanned too.
func (c *Controller) reportWithheldDigest(ref Ref, rule *AdmitRule, from time.Time) {
	req := Request{Ref: ref}
	if ref.Kind != content.KindManifest || c.announced.IsActive(req.Key()) || len(c.admissions.history.Of(ref).Periods) == 0 {
		return
	}
	c.announced.Begin(req.Key(), announceEvery)
	c.log.Info("a new image is quarantined", zap.Stringer("image", ref), zap.Time("until", from), zap.String("rule", rule.Name),
		zap.Bool("dry_run", rule.DryRun))
	if c.o.Held != nil {
		c.o.Held(HeldTag{Ref: ref, Newest: ref.Digest, From: from, Rule: rule.Name, DryRun: rule.DryRun})
	}
}
