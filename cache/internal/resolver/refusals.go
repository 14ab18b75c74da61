package resolver

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/keyed"
)

// What a registry has refused is remembered, so that a later outage does not bring it back. docs/outage.md has the rules as a table.

const (
	// PrivateTTL is how long a permission is valid that a registry gave to credentials. Credentials may be revoked.
	PrivateTTL = 24 * time.Hour

	// publicTTL is how long public content is served while its registry refuses everything. That may be meant: all the repositories that
	// serve as controls may really be gone.
	publicTTL = 7 * 24 * time.Hour

	// forgetRefusals is how long members have to learn that a tag was deleted, or that a refusal has ended.
	forgetRefusals = 30 * 24 * time.Hour
)

// Refusal is a registry's last word on a tag, a repository, or all of its content. All members of a cluster have these records.
type Refusal struct {
	Registry string      `json:"registry"`
	Repo     string      `json:"repo,omitempty"`
	Tag      string      `json:"tag,omitempty"`  // or a digest; earlier versions would mistake a record without it for the repository's
	Kind     refusalKind `json:"kind,omitempty"` // empty: the refusal has ended
	Since    time.Time   `json:"since"`
}

type refusalKind string

const (
	lifted  refusalKind = ""
	deleted refusalKind = "deleted" // a tag
	denied  refusalKind = "denied"  // a repository or one object, while the registry worked otherwise
	unclear refusalKind = "unclear" // a repository or a registry: it may be an outage, or a withdrawal
)

func (x Refusal) ref() Ref {
	return Ref{Registry: x.Registry, Repo: x.Repo, Kind: content.KindManifest, Tag: x.Tag}
}

// Key implements keyed.Entry.
func (x Refusal) Key() string { return x.ref().String() }

// Check implements keyed.Entry.
func (x Refusal) Check() error {
	if x.Registry == "" || x.Since.IsZero() || x.Tag != "" && x.Repo == "" {
		return errors.New("it lacks the registry, the repository or the time")
	}
	return nil
}

// Merge returns the later record.
func (x Refusal) Merge(other Refusal) Refusal {
	if cmp.Or(other.Since.Compare(x.Since), cmp.Compare(other.Kind, x.Kind)) > 0 {
		return other
	}
	return x
}

func (r *Resolver) openRefusals() *keyed.List[Refusal] {
	r.refusing.Store(&map[string]time.Time{})
	list, err := keyed.Open(r.disk.In("refusals.jsonl"), r.applyRefusals)
	if err != nil {
		r.log.Error("cannot read the full list of upstream denials", zap.Error(err))
	}
	return list
}

// applyRefusals acts on new records, including those of other members.
func (r *Resolver) applyRefusals(changed []Refusal) {
	for _, x := range changed {
		if d, err := content.ParseDigest(x.Tag); err == nil && x.Kind == denied {
			r.forgetWithheld(x.ref().Repository(), d, x.Since)
		}
		if x.Tag != "" {
			continue
		}
		r.setRefusing(x)
		if x.Repo != "" {
			r.inUse.Recheck(x.ref()) // a refusal of something else in the repository must not leave its images in doubt
		}
		if x.Kind == denied {
			r.store.Revoke(x.ref(), x.Since, r.KeptContent(x.ref()))
		}
	}
}

// forgetWithheld ends the permissions for a digest that were given before it was denied.
func (r *Resolver) forgetWithheld(repo Ref, d Digest, since time.Time) {
	for _, ref := range []Ref{repo.At(d), repo.Blob(d)} {
		if !r.store.ConfirmedAt(ref).After(since) && !r.isKept(ref) {
			r.store.Forget(ref)
		}
	}
}

// setRefusing updates the unclear refusals that requests read without a lock: those of registries, and of REGISTRY/REPOSITORY.
func (r *Resolver) setRefusing(x Refusal) {
	key, was := path.Join(x.Registry, x.Repo), *r.refusing.Load()
	if _, listed := was[key]; !listed && x.Kind != unclear {
		return
	}
	next := maps.Clone(was)
	next[key] = x.Since
	if x.Kind != unclear {
		delete(next, key)
	}
	r.refusing.Store(&next)
}

// Refusals returns the records, for other members.
func (r *Resolver) Refusals() *keyed.List[Refusal] { return r.refusals }

func (r *Resolver) refusalOf(scope Ref) Refusal {
	x, _ := r.refusals.Get(scope.String())
	return x
}

func (r *Resolver) setRefusal(scope Ref, kind refusalKind) {
	was := r.refusalOf(scope)
	if was.Kind == kind || was.Kind == denied && kind == unclear {
		return
	}
	since := later(r.o.Now(), was.Since.Add(1)).UTC()
	_, _ = r.refusals.Merge(Refusal{scope.Registry, scope.Repo, scope.Tag, kind, since}) // it has all that Check wants
}

func registryOf(ref Ref) Ref { return Ref{Registry: ref.Registry}.Repository() }

// objectOf returns the scope of the record for a tag or a digest. For a list it is the zero Ref, which has no record.
func objectOf(ref Ref) Ref {
	if ref.Kind != content.KindManifest && ref.Kind != content.KindBlob {
		return Ref{}
	}
	if ref.Tag != "" {
		return ref
	}
	return Refusal{Registry: ref.Registry, Repo: ref.Repo, Tag: ref.Digest.String()}.ref()
}

// AnsweredAnonymously is Answered for a request that got through only without the credentials. That shows that its repository is public.
// All others stay in doubt, so that private content is served no longer than it would have been.
func (r *Resolver) AnsweredAnonymously(ref Ref, isFirsthand bool, err error) {
	r.setRefusal(registryOf(ref), unclear)
	if isFirsthand && (err == nil || errors.Is(err, content.ErrUnchanged)) {
		r.liftInRepository(ref)
	}
}

// recordGranted ends the refusals that a granted request disproves.
func (r *Resolver) recordGranted(ref Ref) {
	r.setRefusal(registryOf(ref), lifted)
	r.liftInRepository(ref)
}

func (r *Resolver) liftInRepository(ref Ref) {
	if ref.Kind == content.KindManifest || ref.Kind == content.KindBlob { // a registry may grant lists by other rules
		r.setRefusal(ref.Repository(), lifted)
		r.setRefusal(objectOf(ref), lifted)
	}
}

// recordWithheld remembers the denial of one object that was served before. For an image it covers all manifests, but not the layers, which
// other images may share.
func (r *Resolver) recordWithheld(ref Ref) {
	if ref.Tag != "" {
		known := r.store.Known(Request{Ref: ref})
		if !known.exists() {
			return
		}
		r.setRefusal(ref, denied)
		ref = ref.At(known.Digest)
	}
	parts := []Ref{ref}
	manifests, _ := r.catalog.Contents(ref.Digest)
	for _, d := range manifests {
		parts = append(parts, ref.At(d))
	}
	for _, part := range parts {
		if r.wasInRepository(part) && !r.isKept(part) {
			r.setRefusal(objectOf(part), denied)
			r.store.Forget(part)
		}
	}
}

// recordRefused remembers an error of the registry, if it takes something back.
func (r *Resolver) recordRefused(req Request, err error) {
	ref, up := req.Ref, r.o.Upstream(req.Ref.Registry)
	isContent := ref.Kind == content.KindManifest || ref.Kind == content.KindBlob
	switch {
	case up.Hosted || up.ByCaller:
	case errors.Is(err, content.ErrWithheld) && isContent && !r.isPushed(req):
		r.recordWithheld(ref)
	case errors.Is(err, content.ErrRecalled):
	case errors.Is(err, content.ErrRefusing):
		r.setRefusal(registryOf(ref), unclear)
		if up.Private && isContent && r.store.HasServed(ref) { // it stays in doubt even if another repository is granted next
			r.setRefusal(ref.Repository(), unclear)
		}
	case !isContent || !content.IsAbsent(err):
	case !r.takesBack(ref, err):
		r.recordUnsigned(ref, err)
	case errors.Is(err, content.ErrDenied):
		r.setRefusal(ref.Repository(), denied)
	case ref.Tag != "":
		r.setRefusal(ref, deleted)
	case up.Private: // some registries answer 404 to those who have lost access
		r.store.Forget(ref)
		r.setRefusal(ref.Repository(), unclear)
	}
}

// absentHint begins the hints that an image has no signature, attestation or SBOM under a tag.
const absentHint = "absent\x00"

// recordUnsigned remembers the 404 for a tag that would belong to a known image. Admission controllers ask for several such tags, and
// reject the image if one of the requests fails.
func (r *Resolver) recordUnsigned(tag Ref, err error) {
	image, attached := content.AttachedTo(tag.Tag)
	if attached && errors.Is(err, content.ErrNotFound) && r.wasInRepository(tag.At(image)) {
		r.catalog.LeaveHint(absentHint+tag.String(), "yes")
	}
}

// isAbsentAttachment reports whether a tag that would belong to an image is known not to exist. Clients that do not use the referrers API
// look for the list under a tag, which a registry with that API does not have.
func (r *Resolver) isAbsentAttachment(tag Ref) bool {
	image, attached := content.AttachedTo(tag.Tag)
	if !attached || r.store.Known(Request{Ref: tag}).exists() {
		return false
	}
	isList := strings.HasSuffix(tag.Tag, image.Hex())
	return r.catalog.Hint(absentHint+tag.String()) != "" || isList && r.store.Known(Request{Ref: tag.Referrers(image)}).exists()
}

// WasDeniedAfter reports whether the registry has denied ref or its repository since it confirmed ref at a time.
func (r *Resolver) WasDeniedAfter(ref Ref, confirmed time.Time) bool {
	isLater := func(x Refusal) bool { return x.Kind == denied && x.Since.After(confirmed) }
	return r.refusals.Len() > 0 && (isLater(r.refusalOf(ref.Repository())) || isLater(r.refusalOf(objectOf(ref))))
}

// LastRefusal returns what the registry answered for ref before it became unavailable, if that was a refusal.
func (r *Resolver) LastRefusal(ref Ref) error {
	const earlier = "%s: %s returned %s when it was last available: %w"
	switch {
	case r.refusalOf(ref.Repository()).Kind == denied:
		return fmt.Errorf(earlier, ref, ref.Registry, "401 or 403", content.ErrDenied)
	case r.refusalOf(objectOf(ref)).Kind == denied:
		return fmt.Errorf(earlier, ref, ref.Registry, "403", content.ErrWithheld)
	case ref.Tag == "":
		return nil
	case r.refusalOf(ref).Kind == deleted, r.isAbsentAttachment(ref):
		return fmt.Errorf(earlier, ref, ref.Registry, "404", content.ErrNotFound)
	}
	return nil
}

// MayServeIfDown reports whether something that the registry last confirmed at a time may be served while it cannot confirm it again.
// It is not meant for registries that are asked with each client's own credentials.
func (r *Resolver) MayServeIfDown(ref Ref, confirmed time.Time) bool {
	if r.refusals.Len() == 0 {
		return true
	}
	up, repo, since := r.o.Upstream(ref.Registry), r.refusalOf(ref.Repository()), r.RefusingSince(ref.Registry)
	age := r.o.Now().Sub(confirmed)
	object := r.refusalOf(objectOf(ref))
	switch {
	case up.Hosted:
		return true
	case repo.Kind == denied, object.Kind == denied && !confirmed.After(object.Since):
		return !up.Private && r.isKept(ref)
	case ref.Tag != "" && r.refusalOf(ref).Kind == deleted:
		return r.isKept(ref) && r.stillValid(ref.Registry, confirmed)
	case since.IsZero() && repo.Kind == lifted:
		return true
	case up.Private && !r.inUse.LastConfirmation(ref).Public:
		age = min(age, r.o.Now().Sub(later(r.imageConfirmed(ref), r.inUse.LastConfirmation(ref).At)))
		return age >= 0 && age-PrivateTTL < up.IfDown
	}
	return !r.IsOverdue(ref.Registry) || r.isKept(ref)
}

// imageConfirmed returns when the registry last confirmed the image that a tag points to, or that a list of referrers is about.
func (r *Resolver) imageConfirmed(ref Ref) time.Time {
	d := ref.Digest
	if ref.Tag != "" {
		d = r.store.Known(Request{Ref: ref}).Digest
	}
	return r.store.ConfirmedAt(ref.Repository().At(d))
}

// isKept reports whether on_delete: keep applies to a tag, or to a tag that needs a digest.
func (r *Resolver) isKept(ref Ref) bool {
	if ref.Mutable() {
		return r.o.Policy(ref).Keep
	}
	return r.KeptContent(ref)[ref.Digest]
}

func (r *Resolver) forgetRefusals() {
	isOld := func(x Refusal) bool {
		return r.o.Now().Sub(x.Since) > forgetRefusals && (x.Kind == lifted || x.Kind == deleted && !r.o.Policy(x.ref()).Keep)
	}
	for _, x := range r.refusals.All() {
		if !isOld(x) {
			continue
		}
		if x.Kind == deleted && !r.store.Known(Request{Ref: x.ref()}).AsOf.After(x.Since) {
			r.store.Forget(x.ref()) // a member that nobody has asked since still has the tag
		}
		r.refusals.ForgetIf(x.Key(), isOld)
	}
}
