package resolver

import (
	"context"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/admission"
	"github.com/tidepool-oci/tidepool/cache/internal/store"
)

// A rule may have exceptions for some clients, so that a scanner can pull what is held back. Nothing is remembered of their requests by
// which others would get it.

// newest returns what the registry of a tag names. a is that, or the earlier image that the tag's owner has chosen.
func (r *Resolver) newest(ctx context.Context, req Request, a store.Result) (store.Result, error) {
	var d Digest
	if a.Reason.Is(content.NewerWaits) {
		d = a.Reason.Newest
	} else if held := r.HeldTag(req.Ref); held.Served == a.Digest && !r.policy.Owns(req.Ref) {
		d = held.Newest
	}
	if d.IsZero() {
		return a, nil
	}
	a.Reason = nil
	newest, err := r.manifestOf(ctx, req, d)
	return a.WithContent(newest), err
}

// mayBeScanned reports whether a blob belongs to no image that the history knows, although a scanner may have pulled one with it.
func (r *Resolver) mayBeScanned(ctx context.Context, ref Ref, rule *AdmitRule) bool {
	return rule.HasExceptions && ref.Kind == content.KindBlob && len(r.knownParents(r.admissions.history, ref)) == 0 && !r.isAdmittedElsewhere(ctx, ref)
}

func (r *Resolver) isWithheldAnywhere(ctx context.Context, blob Ref) bool {
	return r.Withholds(ctx, blob) || r.o.WithheldElsewhere != nil && r.o.WithheldElsewhere(ctx, blob)
}

// Withholds reports whether this member knows a blob only as a part of images that are too new.
func (r *Resolver) Withholds(ctx context.Context, blob Ref) bool {
	rule, req := r.admitRule(blob), Request{Ref: blob, HeldOnly: true}
	if rule == nil || rule.Age == 0 {
		return false
	}
	images := r.parentsIn(req)
	isServed := func(d Digest) bool {
		v, _ := r.judgeNew(blob.Repository().At(d), rule)
		return v != admission.Refused
	}
	return len(images) > 0 && !slices.ContainsFunc(images, isServed) && !r.isAttachment(ctx, req)
}

// announceEvery is how often it is told that clients ask for a digest that is held back.
const announceEvery = time.Hour

// reportWithheldDigest tells that an image is refused which no tag has given, so that it is scanned too.
func (r *Resolver) reportWithheldDigest(ref Ref, rule *AdmitRule, from time.Time) {
	req := Request{Ref: ref}
	if ref.Kind != content.KindManifest || r.announced.IsActive(req.Key()) || len(r.admissions.history.Of(ref).Visits) == 0 {
		return
	}
	r.announced.Begin(req.Key(), announceEvery)
	r.log.Info("a new image is quarantined", zap.Stringer("image", ref), zap.Time("until", from), zap.String("rule", rule.Name),
		zap.Bool("dry_run", rule.DryRun))
	if r.o.Held != nil {
		r.o.Held(HeldTag{Ref: ref, Newest: ref.Digest, From: from, Rule: rule.Name, DryRun: rule.DryRun})
	}
}
