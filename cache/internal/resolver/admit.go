package resolver

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/admission"
	"github.com/tidepool-oci/tidepool/cache/internal/manifest"
	"github.com/tidepool-oci/tidepool/cache/internal/policy"
	"github.com/tidepool-oci/tidepool/cache/internal/store"
	"github.com/tidepool-oci/tidepool/cache/signature"
)

// Rules may say that new images of other registries are not served at once. Package admission decides that by what this cache knows of
// them. A tag then gives an earlier digest, which its registry may have deleted.
//
// Each member of a cluster decides for its own clients. Other members get what the registry says, or what this one would serve.

// AdmitRule says which images of a repository clients get.
type AdmitRule struct {
	admission.Rule
	SignedBy []signature.Signer // one of them must have signed the image; none: nobody must

	SignaturesIn Ref // a repository that may have the signatures too; zero: none

	HasExceptions bool // some clients get what it holds back: see content.WithExempt
}

// HeldTag is a tag that gives an earlier digest than its registry, or none.
type HeldTag struct {
	Ref    Ref
	Newest Digest    // which the registry names
	Served Digest    // zero: none, clients are refused
	From   time.Time // when clients get the newest one; zero: not by itself
	Rule   string
	DryRun bool // clients get the newest one
}

// admitted returns what clients get for a tag by its rule. a is what its registry names.
func (r *Resolver) admitted(ctx context.Context, req Request, a store.Result) (store.Result, error) {
	rule := r.admitRule(req.Ref)
	if rule == nil || r.pins.IsFromHere(req.Ref.At(a.Digest)) {
		return a, nil
	}
	if _, attached := content.AttachedTo(req.Ref.Tag); attached { // it belongs to an image, and follows it by minutes
		r.clearAttached(ctx, req.At(a.Digest), rule)
		return a, nil
	}
	if req.Exempt {
		return r.newest(ctx, req, a)
	}
	var err error
	if rule.Age > 0 {
		a, err = r.oldEnough(ctx, req, rule, a)
	}
	if err == nil && policy.IsForClient(req) {
		if err = r.checkSigned(ctx, req.At(a.Digest), rule); err != nil {
			err = r.enforce(req, rule, verdict{denial: err})
		}
	}
	return a, err
}

// clearAttached has clients get what a tag gives that belongs to an image. An image can have such a tag too: that is checked like others.
func (r *Resolver) clearAttached(ctx context.Context, req Request, rule *AdmitRule) {
	if a, err := r.Find(ctx, req); err == nil && !a.Doc.IsImage() {
		r.record(req, rule, verdict{clearance: clearance{rule: rule, firm: true, attached: !hasManifests(a.Doc)}})
	}
}

func hasManifests(doc *store.Document) bool {
	return slices.ContainsFunc(doc.Children, func(x manifest.Child) bool { return x.Kind == content.KindManifest })
}

// oldEnough returns the digest of a tag that its rule chooses. a is what its registry names, or what another member has chosen.
func (r *Resolver) oldEnough(ctx context.Context, req Request, rule *AdmitRule, a store.Result) (store.Result, error) {
	choice := r.choose(ctx, req, rule, a)
	if !r.policy.Owns(req.Ref) && slices.Index(choice.Digests, a.Digest) <= 0 { // the owner may know more, unless this one knows a better digest
		if v, _ := r.admissions.history.Judge(req.Ref.At(a.Digest), rule.Rule, r.policy.Now()); v == admission.Allowed {
			r.record(req, rule, verdict{choice: &HeldTag{}})
			return r.withChoice(req.Ref, a, rule, choice), nil
		}
	}
	given, skipped, err := r.firstServable(ctx, req, choice.Digests, a)
	if err != nil {
		return a, err
	}
	if !given.Exists() && (!choice.Refuse || r.judgeDigest(r.recalls.Current.Load(), req.Ref, a.Digest) != nil || // the caller refuses that
		policy.IsForClient(req) && r.isAdmittedElsewhere(ctx, req.Ref.At(a.Digest))) {
		given = a
	}
	r.record(req, rule, verdict{skippedSome: skipped, choice: &HeldTag{
		Ref: req.Ref, Newest: cmp.Or(choice.Newest, a.Digest), Served: given.Digest, From: choice.From, Rule: rule.Name, DryRun: rule.DryRun,
	}})
	switch {
	case rule.DryRun, !given.Exists() && !policy.IsForClient(req):
		return a, nil
	case given.Exists():
		if given.Digest != a.Digest {
			given.Reason = nil // that was about another image
		}
		return r.withChoice(req.Ref, given, rule, choice), nil
	}
	return a, r.enforce(req, rule, verdict{denial: withheldError(req.Ref, choice.From)})
}

// choose applies a rule to the history of a tag. A probe has not added the registry's answer to it, and supposes that it had.
func (r *Resolver) choose(ctx context.Context, req Request, rule *AdmitRule, a store.Result) admission.Choice {
	h := r.admissions.history
	isOwner := r.policy.Owns(req.Ref)
	if req.DryRun == content.Probing && isOwner && !a.Stale() {
		return h.ChooseIfNamed(req.Ref, a.Digest, a.AsOf, rule.Rule, r.policy.Now())
	}
	if req.DryRun == 0 {
		if req.Urgency() == content.Interactive && content.RequesterOf(ctx).Purpose != content.ToInspect {
			r.catalog.MarkPulled(req.Ref) // also for the clients of other members
		}
		if isOwner && !req.HeldOnly {
			r.listTags(ctx, req, rule)
		}
	}
	return h.Choose(req.Ref, rule.Rule, r.policy.Now())
}

// withChoice returns a with a reason, if its rule has chosen it in place of a newer image.
func (r *Resolver) withChoice(tag Ref, a store.Result, rule *AdmitRule, choice admission.Choice) store.Result {
	if a.Reason == nil && !rule.DryRun && a.Digest != choice.Newest && slices.Contains(choice.Digests, a.Digest) {
		a.Reason = r.whyEarlier(tag, choice.Newest, choice.From)
	}
	return a
}

// recordGiven has clients get a digest that a tag gives in place of those that cannot be served: they ask for it by itself next.
func (r *Resolver) recordGiven(ref Ref, rule *AdmitRule) {
	v, _ := r.admissions.history.Judge(ref, rule.Rule, r.policy.Now())
	if v != admission.Allowed && r.judgeDigest(r.recalls.Current.Load(), ref, ref.Digest) == nil {
		r.AddAdmissions(admission.Given(ref, r.policy.Now()))
	}
}

func withheldError(ref Ref, from time.Time) error {
	return fmt.Errorf("%s: %w", ref, &content.NewError{From: from})
}

// judgeNew returns the verdict on a manifest or a blob. What an index or an image needs is as old as that.
func (r *Resolver) judgeNew(ref Ref, rule *AdmitRule) (v admission.Verdict, from time.Time) {
	if r.pins.IsFromHere(ref) {
		return admission.Allowed, from
	}
	h := r.admissions.history
	if ref.Kind == content.KindManifest && h.Knows(ref) {
		return r.judgeKnown(ref, rule)
	}
	parents := r.knownParents(h, ref)
	for _, parent := range parents {
		one, at := r.judgeKnown(parent, rule)
		v = max(v, one)
		if from.IsZero() || at.Before(from) {
			from = at
		}
	}
	switch {
	case len(parents) > 0:
		return v, from
	case ref.Kind == content.KindBlob: // of an image that nobody has asked for here
		return admission.Unknown, from
	}
	return h.Judge(ref, rule.Rule, r.policy.Now())
}

// judgeKnown returns the verdict on a manifest that the history has. That may be a platform which somebody asked for before its index was
// known: clients get it with the index.
func (r *Resolver) judgeKnown(ref Ref, rule *AdmitRule) (admission.Verdict, time.Time) {
	h := r.admissions.history
	isAllowed := func(index Ref) bool {
		v, _ := h.Judge(index, rule.Rule, r.policy.Now())
		return v == admission.Allowed
	}
	v, from := h.Judge(ref, rule.Rule, r.policy.Now())
	if v == admission.Refused && slices.ContainsFunc(r.knownParents(h, ref), isAllowed) {
		return admission.Allowed, from
	}
	return v, from
}

// recordAsked records that a client asks for a manifest by a digest that no tag has given. The error says that its registry has no such
// manifest, or cannot be asked.
func (r *Resolver) recordAsked(ctx context.Context, req Request) error {
	h, ref := r.admissions.history, req.Ref
	if ref.Kind != content.KindManifest || h.Knows(ref) || r.pins.IsFromHere(ref) || len(r.knownParents(h, ref)) > 0 {
		return nil
	}
	if _, err := r.Find(ctx, req); err != nil || req.DryRun != 0 {
		return err
	}
	h.Name(ref, ref.Digest, r.policy.Now())
	return nil
}

// maxCleared limits the memory for the digests that clients get.
const maxCleared = 1 << 15

// knownParents returns the manifests with a digest that the history of their repository has by name.
func (r *Resolver) knownParents(h *admission.History, ref Ref) (all []Ref) {
	level := []Digest{ref.Digest}
	for range manifest.MaxNesting {
		var next []Digest
		for _, d := range level {
			for _, parent := range r.catalog.ParentsOf(d) {
				at := ref.Repository().At(parent)
				if h.Knows(at) {
					all = append(all, at)
				} else if !slices.Contains(next, parent) {
					next = append(next, parent)
				}
			}
		}
		level = next
	}
	return all
}

// isAttachment reports whether a manifest belongs to an image and is none, such as a signature or an SBOM; or a blob of one.
func (r *Resolver) isAttachment(ctx context.Context, req Request) bool {
	if req.Ref.Kind == content.KindBlob {
		return slices.ContainsFunc(r.parentsIn(req), func(d Digest) bool {
			return r.isAttachment(ctx, req.For(req.Ref.Repository().At(d)))
		})
	}
	if by, _ := r.cleared.Peek(req.Ref); by.attached {
		return true
	}
	a, err := r.Find(ctx, req)
	return err == nil && isAttached(a.Doc)
}

func isAttached(doc *store.Document) bool {
	return doc != nil && !doc.Subject().IsZero() && !doc.IsImage() && !hasManifests(doc)
}

// isAdmittedElsewhere reports whether another member serves a digest: it may have given it for a tag a moment ago.
func (r *Resolver) isAdmittedElsewhere(ctx context.Context, ref Ref) bool {
	asked := Request{Ref: ref}
	if r.o.AdmittedElsewhere == nil || r.unused.IsActive(asked.Key()) {
		return false
	}
	if !r.o.AdmittedElsewhere(ctx, ref) {
		r.unused.Begin(asked.Key(), unusedFor)
		return false
	}
	return true
}

// Admits reports whether this member serves some content to its clients for a reason that holds for others too.
func (r *Resolver) Admits(ref Ref) bool {
	rule := r.admitRule(ref)
	if rule == nil {
		return false
	}
	if by, _ := r.cleared.Peek(ref); by.rule == rule && by.firm {
		return true
	}
	parents := r.parentsIn(Request{Ref: ref})
	isAttachment := func(d Digest) bool {
		by, _ := r.cleared.Peek(ref.Repository().At(d))
		return by.attached || isAttached(r.store.PeekDocument(content.KindManifest, d))
	}
	if ref.Kind == content.KindBlob && slices.ContainsFunc(parents, isAttachment) {
		return true
	}
	isSigned := func(d Digest) bool { return r.isSigned(ref, d, rule) }
	needsSignature := len(rule.SignedBy) > 0
	if needsSignature && !isSigned(ref.Digest) && !slices.ContainsFunc(parents, isSigned) {
		return false
	}
	h := r.admissions.history
	if !(ref.Kind == content.KindManifest && h.Knows(ref)) && len(r.knownParents(h, ref)) == 0 {
		return rule.Age == 0 && needsSignature
	}
	v, _ := r.judgeNew(ref, rule)
	return v == admission.Allowed || v == admission.Unknown && needsSignature
}
