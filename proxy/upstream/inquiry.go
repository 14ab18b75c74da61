package upstream

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// A fetch with a content.Inquiry asks the registry's own endpoint as a server without an account would. The account is used for three things:
// a manifest's GET request where that counts as a pull, content that is already known to be public, and whatever was not served anonymously.
// All of that is one attempt, so the race, the circuit breaker and the control requests see one outcome. The endpoint is blamed only if it
// fails the account too.

// publicMirror has only images that were public at Docker Hub.
const publicMirror = "mirror.gcr.io"

// deniedKey marks the context of WithKnownDenial.
type deniedKey struct{}

// WithKnownDenial returns ctx for an inquiry into a repository that the registry has last denied to the credentials too.
func WithKnownDenial(ctx context.Context) context.Context {
	return context.WithValue(ctx, deniedKey{}, true)
}

// fetchKind says what an askFunc does.
type fetchKind bool

const (
	resolving fetchKind = false
	opening   fetchKind = true
)

// inquiry is one attempt of a fetch with a content.Inquiry.
type inquiry struct {
	*content.Inquiry
	client *registryClient
	e      *endpoint
	ref    content.Ref
	known  content.Digest // what the cache has for a tag or a list
	ask    askFunc

	opensManifest bool
}

// inquiring returns ask for the inquiry in ctx, if there is one.
func (c *registryClient) inquiring(ctx context.Context, ref content.Ref, want content.Want, kind fetchKind, ask askFunc) askFunc {
	q := content.InquiryOf(ctx)
	if q == nil {
		return ask
	}
	return func(ctx context.Context, e *endpoint) (content.Answer, error) {
		if e.origin.host == q.Host {
			return (&inquiry{q, c, e, ref, want.Known, ask, kind == opening && ref.Kind == content.KindManifest}).run(ctx)
		}
		a, err := ask(ctx, e)
		if e.origin.host == publicMirror {
			a.Audience = content.Mirrored
		}
		return a, err
	}
}

// run uses an anonymous token for its whole life as long as nothing new turns up. Something new needs a fresh one, because a token stays
// valid after its repository has turned private.
func (i *inquiry) run(ctx context.Context) (content.Answer, error) {
	if i.Prior == content.ProvenPublic {
		return i.fetchPublic(ctx, i.withAccount(ctx, i.ask))
	}
	_, isAttachment := content.AttachedTo(i.ref.Tag) // most of these are missing
	pass := newAnonymousPass(i.known.IsZero() && !isAttachment)
	a, err := i.try(ctx, pass)
	if err == nil && a.Audience.IsPublic() && a.Digest != i.known && !pass.isFresh() {
		closeBody(a)
		return i.try(ctx, newAnonymousPass(true))
	}
	return a, err
}

func (i *inquiry) try(ctx context.Context, pass *anonymousPass) (content.Answer, error) {
	anonymous, withAccount, isPull := i.ask, i.ask, i.isPull()
	if isPull {
		anonymous = i.askAccess
	}
	if i.opensManifest && i.PublicOnly { // the response would be dropped
		withAccount = i.askAccess
	}
	account := i.withAccount(ctx, withAccount)
	defer account.discard()
	i.overlap(ctx, account)
	a, refusal := i.askAnonymously(pass.context(ctx), anonymous, account)
	switch {
	case isServed(refusal) && !isPull:
		i.Record(content.Findings{AllowedAt: pass.allowedAt()})
		a.Audience = content.Anonymous
		return a, refusal
	case isServed(refusal), errors.Is(refusal, errAllowedButLimited):
		i.Record(content.Findings{AllowedAt: pass.allowedAt()})
		return i.fetchPublic(ctx, account)
	case i.isFinal(ctx, refusal):
		return content.Answer{}, refusal
	}
	return i.afterRefusal(ctx, refusal, account)
}

// isPull reports whether ask would count against a pull rate limit.
func (i *inquiry) isPull() bool {
	return i.opensManifest && (i.e.origin.host == content.HubAPI || i.e.limitsPulls())
}

func (i *inquiry) askAccess(ctx context.Context, e *endpoint) (content.Answer, error) {
	return i.client.askAccess(ctx, e, i.ref)
}

// overlap starts what a new manifest will probably need from the account, so that the anonymous request adds no round trip.
func (i *inquiry) overlap(ctx context.Context, account *accountRequest) {
	switch isNewManifest := i.ref.Kind == content.KindManifest && i.known.IsZero(); {
	case !isNewManifest, i.client.isMetered(i.e), isExtra(ctx):
	case !i.PublicOnly && !isBackground(ctx) && (i.isPull() || i.Prior == content.NotKnownPublic):
		account.start()
	case !manifestQuery(i.ref).attached && ctx.Value(accessCheckKey{}) == nil:
		go i.client.prepareToken(withMonitor(ctx, nil), i.e, i.ref)
	}
}

// isFinal reports whether the account need not be tried after an anonymous request has failed.
func (i *inquiry) isFinal(ctx context.Context, refusal error) bool {
	fault := faultOf(refusal)
	_, isAttachment := attachedTo(i.ref)
	switch {
	case ctx.Err() != nil, final(refusal), fault.unasked && !fault.isAnonymousLimit:
		return true
	case i.Prior == content.NotKnownPublic: // The account must not look into a private repository for an anonymous client.
		return i.PublicOnly && content.IsAbsent(refusal)
	case i.PublicOnly && content.IsAbsent(refusal) && (isRepeat(ctx) || i.isKnownDenial(ctx, refusal)): // the account was asked before
		return true
	}
	// Some registries hide a repository that has turned private behind a 404, but missing tags are too common to ask twice for each.
	isNewTag := i.ref.Tag != "" && i.known.IsZero()
	return isMissing(refusal) && (isAttachment || isNewTag && i.PublicOnly)
}

// isKnownDenial reports whether a refusal only repeats that a public repository is denied, as Docker Hub does after its deletion.
func (i *inquiry) isKnownDenial(ctx context.Context, refusal error) bool {
	return i.Prior == content.WasPublic && errors.Is(refusal, content.ErrDenied) && ctx.Value(deniedKey{}) != nil
}

// isMissing reports whether err is a registry's real 404, and not a denial that denied_is_missing has turned into one.
func isMissing(err error) bool {
	fault := faultOf(err)
	return errors.Is(err, content.ErrNotFound) && !isDenial(fault.status) && !fault.page
}

// fetchPublic fetches something public with the account. An account may be limited to some repositories, so its failure is not the last word.
func (i *inquiry) fetchPublic(ctx context.Context, account *accountRequest) (content.Answer, error) {
	if i.opensManifest && i.PublicOnly && i.Prior != content.ProvenPublic { // that request is only a HEAD
		account = i.withAccount(ctx, i.ask)
	}
	a, err := account.result()
	a.Audience = content.Proven
	fault := faultOf(err)
	if concernsAccount := fault.rejected || isDenial(fault.status) || fault.step == stepToken && !fault.slow; !concernsAccount {
		return a, err
	}
	retried, retryErr := i.ask(newAnonymousPass(false).context(ctx), i.e)
	if !isServed(retryErr) && !isMissing(retryErr) {
		return a, err
	}
	retried.Audience = content.Anonymous
	return retried, retryErr
}

// afterRefusal tries the account after an anonymous request has failed, and finds out what the difference means.
func (i *inquiry) afterRefusal(ctx context.Context, refusal error, account *accountRequest) (content.Answer, error) {
	a, err := account.result()
	isDenied, isAbsent := content.IsAbsent(refusal), content.IsAbsent(err)
	switch {
	case faultOf(err).rejected && i.isKnownDenial(ctx, refusal):
		return content.Answer{}, refusal
	case !isServed(err) && !isAbsent: // the endpoint fails for everybody
		return a, err
	case isAbsent && (!i.PublicOnly || isMissing(refusal)):
		return a, err
	case isAbsent && isDenied && (!isMissing(err) || !i.deniesAllAnonymous(ctx, refusal)):
		return a, err
	}
	found := content.Findings{Failure: refusal}
	switch isUnchanged := errors.Is(err, content.ErrUnchanged); {
	case isDenied && i.Prior == content.NotKnownPublic:
		found = content.Findings{IsPrivate: true}
	case isDenied && !isAbsent:
		found = i.verifyDenial(ctx, refusal)
	case !isDenied && !isUnchanged:
		found = i.repeat(ctx, refusal)
	}
	i.Record(found)
	isProven := !found.AllowedAt.IsZero()
	switch {
	case isProven && err == nil && i.opensManifest && i.PublicOnly:
		return i.fetchPublic(ctx, account)
	case isProven:
		a.Audience = content.Proven
	case i.PublicOnly && !i.isUnchanged(a, err):
		closeBody(a)
		return content.Answer{}, content.NotProvenPublic(i.client.name, refusal)
	default:
		a.Audience = content.Unproven
	}
	return a, err
}

func (i *inquiry) isUnchanged(a content.Answer, err error) bool {
	return errors.Is(err, content.ErrUnchanged) || err == nil && !i.known.IsZero() && a.Digest == i.known
}

// verifyDenial decides whether a public repository has turned private. It demands the evidence that denials.go demands without an account.
func (i *inquiry) verifyDenial(ctx context.Context, refusal error) content.Findings {
	if i.deniesAllAnonymous(ctx, refusal) {
		return content.Findings{Failure: refusal}
	}
	for range repeatsOfDenied {
		if found := i.askAgain(asControl(ctx)); !content.IsAbsent(found.Failure) {
			return found
		}
	}
	return content.Findings{IsPrivate: true}
}

func (i *inquiry) deniesAllAnonymous(ctx context.Context, refusal error) bool {
	isDown, err := i.e.anonymousDenials.judge(ctx, unnamed(refusal, i.ref), func() bool {
		return i.client.worksOtherwise(newAnonymousPass(true).context(ctx), i.e, i.ref, i.Controls(i.ref))
	})
	return isDown || err != nil
}

// repeat gives a failed anonymous request the further chances that it would get without an account: one after an error, and after a 429 as
// many as its client can wait for. A user does not wait.
func (i *inquiry) repeat(ctx context.Context, failure error) content.Findings {
	found := content.Findings{Failure: failure}
	if fault := faultOf(failure); !fault.slow && !fault.silent && !fault.isAnonymousLimit {
		found = i.askAgain(ctx)
	}
	_, deadline := i.client.waitingPeriod(ctx)
	for i.PublicOnly && !content.SpareOf(ctx) && faultOf(found.Failure).isAnonymousLimit {
		retry := i.e.knows().noAnonymousUntil
		if !retry.After(time.Now()) || retry.After(deadline) || system.Sleep(ctx, time.Until(retry)) != nil {
			break
		}
		found = i.askAgain(ctx)
	}
	return found
}

// askAgain makes a free anonymous request with a fresh token.
func (i *inquiry) askAgain(ctx context.Context) content.Findings {
	pass := newAnonymousPass(true)
	_, err := i.askPastPullLimit(pass.context(ctx), i.askAccess)
	if err != nil && !errors.Is(err, errAllowedButLimited) {
		return content.Findings{Failure: err}
	}
	return content.Findings{AllowedAt: pass.allowedAt()}
}

// askPastPullLimit calls ask anonymously. Others at the same address may have used up the anonymous pull rate limit, and Docker Hub then
// rejects even HEAD requests for manifests. If the token does not say what it allows, the list of tags shows that.
func (i *inquiry) askPastPullLimit(ctx context.Context, ask askFunc) (content.Answer, error) {
	a, err := ask(ctx, i.e)
	if limit, isLimit := errors.AsType[*content.LimitedError](err); isLimit && limit.Of == content.LimitOnPulls {
		_, listErr := i.client.askAccess(ctx, i.e, i.ref.TagList())
		err = cmp.Or(listErr, errAllowedButLimited)
	}
	if !isServed(err) && !errors.Is(err, errAllowedButLimited) {
		return a, err
	}
	if i.e.knows().tidepool { // As an HTTP proxy, it may serve private images to this server.
		closeBody(a)
		return content.Answer{}, refused(content.ErrUnavailable, "another tidepool responds in place of %s", i.e.origin)
	}
	i.e.noteAnonymousSuccess()
	return a, err
}

// askAccess makes a request for ref that never counts as a pull.
func (c *registryClient) askAccess(ctx context.Context, e *endpoint, ref content.Ref) (content.Answer, error) {
	ctx, cancel := c.withDocumentTimeout(ctx, e)
	defer cancel()
	q := query{method: http.MethodHead, repo: ref.Repo, tail: "blobs/" + ref.Digest.String()}
	switch ref.Kind {
	case content.KindTags:
		q = query{method: http.MethodGet, repo: ref.Repo, tail: "tags/list", params: "n=1", accept: "application/json"}
	case content.KindManifest, content.KindReferrers: // Referrers are readable if their subject is.
		q = manifestQuery(ref)
		q.method = http.MethodHead
	}
	response, err := c.ask(ctx, e, q)
	if err == nil {
		response.drop()
	}
	return content.Answer{}, err
}

func isServed(err error) bool { return err == nil || errors.Is(err, content.ErrUnchanged) }

func closeBody(a content.Answer) {
	if a.Body != nil {
		_ = a.Body.Close() // Nobody wants its content.
	}
}
