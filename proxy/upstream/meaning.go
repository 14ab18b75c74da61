package upstream

import (
	"context"
	"errors"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// question is what a request was about, as far as a status has different meanings by that.
type question uint8

const (
	forImage    question = iota // a tag, a manifest, a blob or a list of tags
	forHidden                   // the same, or what follows, at a registry that refuses what it does not have: Config.DeniedIsMissing
	forAttached                 // a signature, an attestation, an SBOM, or the list of referrers
	forStorage                  // anything, at a server that the registry has redirected to
	forWrite                    // a part of a push, or a deletion
	forLogin                    // a token, or whether a login is accepted
	questions
)

// meaning is what a status says.
type meaning struct {
	kind   error
	blame  bool // the endpoint does not work
	unsure bool // it is about the repository, or only says that there is no such object: see isAttachedMissing
}

var (
	missing = meaning{kind: content.ErrNotFound}
	denied  = meaning{kind: content.ErrDenied}
	unsure  = meaning{kind: content.ErrDenied, unsure: true}
	changed = meaning{kind: content.ErrChanged}
	looped  = meaning{kind: content.ErrLooped}
	failed  = meaning{kind: content.ErrUnavailable} // this request has, and others may work
	down    = meaning{kind: content.ErrUnavailable, blame: true}
)

// meanings says what each status means that is not the answer to a request. The first matching row applies.
//
// Two things are found out before. A limit is known by 429 or by its code (limits.go). A 401 or 403 is final only when the login was sent,
// if there is one, and was not refused itself (unauthorized.go): that of tidepool is then an outage. Commands have the same table; for them no
// endpoint is down by its status (attempt.go).
var meanings = []struct {
	first, last int
	of          [questions]meaning
}{
	//                             image, hidden, attached, storage, write, login
	{0, 299, [...]meaning{down, down, down, down, down, down}},
	{401, 401, [...]meaning{denied, missing, unsure, failed, denied, denied}},
	{403, 403, [...]meaning{denied, missing, unsure, failed, denied, denied}},
	{404, 404, [...]meaning{missing, missing, missing, missing, missing, missing}},
	{410, 410, [...]meaning{missing, missing, missing, missing, missing, missing}},
	{412, 412, [...]meaning{failed, failed, failed, failed, changed, failed}},
	{300, 499, [...]meaning{failed, failed, failed, failed, failed, failed}},
	{508, 508, [...]meaning{looped, looped, looped, looped, looped, looped}},
}

func meaningOf(status int, q question) meaning {
	for _, row := range meanings {
		if row.first <= status && status <= row.last {
			return row.of[q]
		}
	}
	return down
}

// questionOf returns what a request is about. foreign says that it goes to a server that the registry has redirected to.
func (c *registryClient) questionOf(q query, foreign bool) question {
	switch {
	case foreign:
		return forStorage
	case q.login || q.tail == "":
		return forLogin
	case q.write != nil:
		return forWrite
	case c.hides():
		return forHidden
	case q.attached:
		return forAttached
	}
	return forImage
}

// hides reports whether a refusal means that there is no such object. Clients that send their own logins must be asked for them.
func (c *registryClient) hides() bool { return c.conf.DeniedIsMissing && c.conf.CallerTTL == 0 }

// attachedTo returns the image that a tag or a list of referrers belongs to.
func attachedTo(ref content.Ref) (content.Digest, bool) {
	if ref.Kind == content.KindReferrers {
		return ref.Digest, true
	}
	return content.AttachedTo(ref.Tag)
}

// isAttachedMissing reports whether a refusal only says that an image has no such signature or list. Some registries answer 403 for each
// tag that they do not have, and for the referrers API. The registry's answer for the image itself tells.
func (c *registryClient) isAttachedMissing(ctx context.Context, e *endpoint, ref content.Ref, refusal error) bool {
	image, ok := attachedTo(ref)
	if !ok || !faultOf(refusal).unsure {
		return false
	}
	_, err := c.statManifest(ctx, e, ref.Repository().At(image), content.Whole) // a body is in memory
	return err == nil || errors.Is(err, content.ErrNotFound)
}

// withMeaning completes the error of an endpoint for ref.
func (c *registryClient) withMeaning(ctx context.Context, e *endpoint, ref content.Ref, err error) error {
	isHidden := c.hides() && errors.Is(err, content.ErrDenied) && faultOf(err).cause == nil // the token server has refused the repository
	if isHidden || c.isAttachedMissing(ctx, e, ref, err) {
		return refused(content.ErrNotFound, "%v", err)
	}
	return err
}
