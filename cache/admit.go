package cache

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/admission"
	"github.com/tidepool-oci/tidepool/cache/internal/manifest"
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
func (c *Cache) admitted(ctx context.Context, req Request, a answer) (answer, error) {
	rule := c.admitRule(req.Ref)
	if rule == nil || c.hosted.IsFromHere(req.Ref.At(a.Digest)) {
		return a, nil
	}
	if _, attached := content.AttachedTo(req.Ref.Tag); attached { // it belongs to an image, and follows it by minutes
		c.clearAttached(ctx, req.At(a.Digest), rule)
		return a, nil
	}
	if req.Exempt {
		return c.newest(ctx, req, a)
	}
	var err error
	if rule.Age > 0 {
		a, err = c.oldEnough(ctx, req, rule, a)
	}
	if err == nil && isForClient(req) {
		if err = c.checkSigned(ctx, req.At(a.Digest), rule); err != nil {
			err = c.unlessDryRun(rule, err)
		}
	}
	return a, err
}

// clearAttached has clients get what a tag gives that belongs to an image. An image can have such a tag too: that is checked like others.
func (c *Cache) clearAttached(ctx context.Context, req Request, rule *AdmitRule) {
	if a, err := c.document(ctx, req); err == nil && !a.doc.IsImage() {
		c.cleared.Add(req.Ref, clearance{rule, true, !hasManifests(a.doc)})
	}
}

func hasManifests(doc *document) bool {
	return slices.ContainsFunc(doc.Children, func(x manifest.Child) bool { return x.Kind == KindManifest })
}

// oldEnough returns the digest of a tag that its rule chooses. a is what its registry names, or what another member has chosen.
func (c *Cache) oldEnough(ctx context.Context, req Request, rule *AdmitRule, a answer) (answer, error) {
	h, isOwner := c.admissions.history, c.isOwner(req.Ref)
	if req.Urgency() == Interactive {
		c.MarkPulled(req.Ref) // also for the clients of other members
	}
	if isOwner && !req.HeldOnly {
		c.listTags(ctx, req, rule)
	}
	choice := h.Choose(req.Ref, rule.Rule, c.o.Now())
	if !isOwner && slices.Index(choice.Digests, a.Digest) <= 0 { // the owner may know more, unless this one knows a better digest
		if v, _ := h.Judge(req.Ref.At(a.Digest), rule.Rule, c.o.Now()); v == admission.Allowed {
			c.endWithholding(req.Ref)
			return c.withChoice(req.Ref, a, rule, choice), nil
		}
	}
	withheld := HeldTag{Ref: req.Ref, Newest: cmp.Or(choice.Newest, a.Digest), From: choice.From, Rule: rule.Name, DryRun: rule.DryRun}
	given, skipped, err := c.firstServable(ctx, req, choice.Digests, a)
	if err != nil {
		return a, err
	}
	if !given.exists() && (!choice.Refuse || c.judgeDigest(c.recalls.Current.Load(), req.Ref, a.Digest) != nil || // the caller refuses that
		isForClient(req) && c.isAdmittedElsewhere(ctx, req.Ref.At(a.Digest))) {
		given = a
	}
	if skipped && given.exists() {
		c.recordGiven(req.Ref.At(given.Digest), rule)
	}
	withheld.Served = given.Digest
	if withheld.Served == withheld.Newest {
		c.endWithholding(req.Ref)
	} else {
		c.reportWithheld(withheld)
	}
	switch {
	case rule.DryRun, !given.exists() && !isForClient(req):
		return a, nil
	case given.exists():
		if given.Digest != a.Digest {
			given.Reason = nil // that was about another image
		}
		return c.withChoice(req.Ref, given, rule, choice), nil
	}
	return a, c.unlessDryRun(rule, withheldError(req.Ref, choice.From))
}

// withChoice returns a with a reason, if its rule has chosen it in place of a newer image.
func (c *Cache) withChoice(tag Ref, a answer, rule *AdmitRule, choice admission.Choice) answer {
	if a.Reason == nil && !rule.DryRun && a.Digest != choice.Newest && slices.Contains(choice.Digests, a.Digest) {
		a.Reason = c.whyEarlier(tag, choice.Newest, choice.From)
	}
	return a
}

// firstServable returns a with the first of some digests of its tag that is neither recalled nor deleted at its registry; zero: none.
// skipped reports whether one is.
func (c *Cache) firstServable(ctx context.Context, req Request, digests []Digest, a answer) (first answer, skipped bool, err error) {
	for i, d := range digests {
		if d == a.Digest {
			return a, i > 0, nil
		}
		if c.judgeDigest(c.recalls.Current.Load(), req.Ref, d) != nil {
			continue
		}
		old, err := c.document(ctx, req.At(d))
		if !errors.Is(err, ErrNotFound) {
			return a.with(old), i > 0, err
		}
	}
	return answer{}, len(digests) > 0, nil
}

// recordGiven has clients get a digest that a tag gives in place of those that cannot be served: they ask for it by itself next.
func (c *Cache) recordGiven(ref Ref, rule *AdmitRule) {
	v, _ := c.admissions.history.Judge(ref, rule.Rule, c.o.Now())
	if v != admission.Allowed && c.judgeDigest(c.recalls.Current.Load(), ref, ref.Digest) == nil {
		c.AddAdmissions(admission.Given(ref, c.o.Now()))
	}
}

func withheldError(ref Ref, from time.Time) error {
	return fmt.Errorf("%s: %w", ref, &content.NewError{From: from})
}

// clearance says by which rule clients get a digest.
type clearance struct {
	rule *AdmitRule
	firm bool // at all members

	attached bool // it belongs to an image, and so do its blobs
}

// checkAdmitted returns an error if clients do not get the content of a digest, or not yet.
func (c *Cache) checkAdmitted(ctx context.Context, req Request, rule *AdmitRule) error {
	if by, _ := c.cleared.Peek(req.Ref); by.rule == rule || req.Exempt {
		return nil
	}
	verdict, from := admission.Allowed, time.Time{}
	var err error
	if rule.Age > 0 {
		if err = c.recordAsked(ctx, req); err != nil {
			return err
		}
		verdict, from = c.judgeNew(req.Ref, rule)
	}
	isStray := verdict == admission.Unknown && c.mayBeScanned(ctx, req.Ref, rule)
	if isStray && c.isWithheldAnywhere(ctx, req.Ref) {
		verdict = admission.Refused
	}
	if verdict == admission.Refused && !c.isAdmittedElsewhere(ctx, req.Ref) {
		err = withheldError(req.Ref, from)
	} else {
		err = c.checkSigned(ctx, req, rule)
	}
	if err != nil && (!errors.Is(err, content.ErrNew) && !errors.Is(err, content.ErrUnsigned) || !c.isAttachment(ctx, req)) {
		if errors.Is(err, content.ErrNew) {
			c.reportWithheldDigest(req.Ref, rule, from)
		}
		return c.unlessDryRun(rule, err)
	}
	if !isStray { // otherwise its image may be known in a moment
		c.cleared.Add(req.Ref, clearance{rule: rule, firm: verdict == admission.Allowed})
	}
	return nil
}

// unlessDryRun returns err, or only logs it if the rule is tried out.
func (c *Cache) unlessDryRun(rule *AdmitRule, err error) error {
	dryRun := 0
	if rule.DryRun {
		dryRun = 1
	}
	if errors.Is(err, content.ErrUnsigned) {
		c.stats.refusedUnsigned[dryRun].Add(1)
	} else if errors.Is(err, content.ErrNew) {
		c.stats.refusedNew[dryRun].Add(1)
	}
	if !rule.DryRun {
		return err
	}
	c.log.Info("a rule would refuse this image (dry_run)", zap.String("rule", rule.Name), zap.Error(err))
	return nil
}

// judgeNew returns the verdict on a manifest or a blob. What an index or an image needs is as old as that.
func (c *Cache) judgeNew(ref Ref, rule *AdmitRule) (v admission.Verdict, from time.Time) {
	if c.hosted.IsFromHere(ref) {
		return admission.Allowed, from
	}
	h := c.admissions.history
	if ref.Kind == KindManifest && h.Knows(ref) {
		return c.judgeKnown(ref, rule)
	}
	parents := c.knownParents(h, ref)
	for _, parent := range parents {
		one, at := c.judgeKnown(parent, rule)
		v = max(v, one)
		if from.IsZero() || at.Before(from) {
			from = at
		}
	}
	switch {
	case len(parents) > 0:
		return v, from
	case ref.Kind == KindBlob: // of an image that nobody has asked for here
		return admission.Unknown, from
	}
	return h.Judge(ref, rule.Rule, c.o.Now())
}

// judgeKnown returns the verdict on a manifest that the history has. That may be a platform which somebody asked for before its index was
// known: clients get it with the index.
func (c *Cache) judgeKnown(ref Ref, rule *AdmitRule) (admission.Verdict, time.Time) {
	h := c.admissions.history
	isAllowed := func(index Ref) bool {
		v, _ := h.Judge(index, rule.Rule, c.o.Now())
		return v == admission.Allowed
	}
	v, from := h.Judge(ref, rule.Rule, c.o.Now())
	if v == admission.Refused && slices.ContainsFunc(c.knownParents(h, ref), isAllowed) {
		return admission.Allowed, from
	}
	return v, from
}

// recordAsked records that a client asks for a manifest by a digest that no tag has given. The error says that its registry has no such
// manifest, or cannot be asked.
func (c *Cache) recordAsked(ctx context.Context, req Request) error {
	h, ref := c.admissions.history, req.Ref
	if ref.Kind != KindManifest || h.Knows(ref) || c.hosted.IsFromHere(ref) || len(c.knownParents(h, ref)) > 0 {
		return nil
	}
	if _, err := c.document(ctx, req); err != nil {
		return err
	}
	h.Name(ref, ref.Digest, c.o.Now())
	return nil
}

// rememberChildren makes sure that a rule finds the image of a blob, also after the metadata was lost.
func (c *Cache) rememberChildren(ref Ref, doc *document) {
	if ref.Kind == KindManifest && c.o.Admit != nil && !doc.remembered.Load() && c.admitRule(ref) != nil && !doc.remembered.Swap(true) {
		c.recordChildren(doc)
	}
}

// maxCleared limits the memory for the digests that clients get.
const maxCleared = 1 << 15

// maxNesting is how deep a blob can be in an index: it is in an image, that in an index, and that in another one.
const maxNesting = 3

// knownParents returns the manifests with a digest that the history of their repository has by name.
func (c *Cache) knownParents(h *admission.History, ref Ref) (all []Ref) {
	level := []Digest{ref.Digest}
	for range maxNesting {
		var next []Digest
		for _, d := range level {
			for _, parent := range c.ParentsOf(d) {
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
func (c *Cache) isAttachment(ctx context.Context, req Request) bool {
	if req.Ref.Kind == KindBlob {
		return slices.ContainsFunc(c.parentsIn(req), func(d Digest) bool {
			return c.isAttachment(ctx, req.For(req.Ref.Repository().At(d)))
		})
	}
	if by, _ := c.cleared.Peek(req.Ref); by.attached {
		return true
	}
	a, err := c.document(ctx, req)
	return err == nil && !a.doc.Subject().IsZero() && !a.doc.IsImage() && !hasManifests(a.doc)
}

// isAdmittedElsewhere reports whether another member serves a digest: it may have given it for a tag a moment ago.
func (c *Cache) isAdmittedElsewhere(ctx context.Context, ref Ref) bool {
	asked := Request{Ref: ref}
	if c.o.AdmittedElsewhere == nil || c.unused.isActive(asked) {
		return false
	}
	if !c.o.AdmittedElsewhere(ctx, ref) {
		c.unused.begin(asked, unusedFor)
		return false
	}
	return true
}

// Admits reports whether this member serves some content to its clients for a reason that holds for others too.
func (c *Cache) Admits(ref Ref) bool {
	rule := c.admitRule(ref)
	if rule == nil {
		return false
	}
	if by, _ := c.cleared.Peek(ref); by.rule == rule && by.firm {
		return true
	}
	parents := c.parentsIn(Request{Ref: ref})
	isSigned := func(d Digest) bool { return c.isSigned(d, rule) }
	if len(rule.SignedBy) > 0 && !isSigned(ref.Digest) && !slices.ContainsFunc(parents, isSigned) {
		return false
	}
	h := c.admissions.history
	if !(ref.Kind == KindManifest && h.Knows(ref)) && len(c.knownParents(h, ref)) == 0 {
		return rule.Age == 0 && len(rule.SignedBy) > 0
	}
	v, _ := c.judgeNew(ref, rule)
	return v == admission.Allowed
}

// Explanation says what a client gets that pulls an image.
type Explanation struct {
	Newest  Digest    // of the tag, as its registry says now; or what was asked for
	Rule    string    // "": none
	Served  Digest    // zero: nothing
	Refused error     // why
	From    time.Time // when clients get the newest one without an order; zero: they do, or never will
}

// Explain finds out what a client gets that pulls an image. The error says that its registry has no such image, or cannot be asked.
func (c *Cache) Explain(ctx context.Context, ref Ref) (x Explanation, err error) {
	x.Newest = ref.Digest
	if ref.Tag != "" {
		newest, err := c.latest(ctx, Request{Ref: ref, Asking: true, Reads: true})
		if err != nil {
			return x, err
		}
		x.Newest = newest.Digest
	}
	served, refused := c.Stat(ctx, ref)
	x.Served, x.Refused = served.Digest, refused
	if refused != nil {
		x.Served = Digest{}
	}
	rule := c.admitRule(ref)
	if rule == nil {
		return x, nil
	}
	x.Rule = rule.Name
	if x.Served != x.Newest && rule.Age > 0 {
		if ref.Tag == "" {
			_, x.From = c.judgeNew(ref, rule)
		} else {
			x.From = c.admissions.history.Choose(ref, rule.Rule, c.o.Now()).From
		}
	}
	return x, nil
}
