package proxy

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/access"
)

// A public repository may hold images that were pushed here, or that only the credentials have got. Where content is from is known only after
// the Store has found it. Every path that sends content, or says that it exists, passes through this file.

// open is Store.Open for content that a's client gets.
func (h *Handler) open(ctx context.Context, a *response, ref content.Ref, want content.Want) (*cache.Blob, error) {
	b, err := h.Store.Open(ctx, ref, want)
	if !h.mayWithhold(a, ref) {
		return b, err
	}
	return h.vetOpened(ctx, a, ref, b, err)
}

// vetOpened is not part of open, whose stack frame lives as long as a miss waits.
//
//go:noinline
func (h *Handler) vetOpened(ctx context.Context, a *response, ref content.Ref, b *cache.Blob, err error) (*cache.Blob, error) {
	if err != nil {
		return nil, h.vetFailure(ctx, a, ref, err)
	}
	if err = h.vet(ctx, a, ref, b.Found); err == nil {
		return b, nil
	}
	_ = b.Close()
	return h.openLastPublic(ctx, a, ref, err)
}

// stat is Store.Stat for content that a's client gets.
func (h *Handler) stat(ctx context.Context, a *response, ref content.Ref) (cache.Found, error) {
	found, err := h.Store.Stat(ctx, ref)
	switch {
	case !h.mayWithhold(a, ref):
		return found, err
	case err != nil:
		return cache.Found{}, h.vetFailure(ctx, a, ref, err)
	}
	if err = h.vet(ctx, a, ref, found); err == nil {
		return found, nil
	}
	b, err := h.openLastPublic(ctx, a, ref, err)
	if err != nil {
		return cache.Found{}, err
	}
	return b.Found, b.Close()
}

// vetStored is the check for a blob that the Store does not send itself.
func (h *Handler) vetStored(ctx context.Context, a *response, blob content.Ref) (err error) {
	if h.mayWithhold(a, blob) {
		_, err = h.stat(ctx, a, blob)
	}
	return err
}

// mayWithhold is the quick test that spares most requests the rest of this file.
func (h *Handler) mayWithhold(a *response, ref content.Ref) bool {
	return h.Visibility != nil && (a.needsPublic || h.Guard.HasPrivatePushes(ref.Registry) && !fromMember(a.r))
}

// isWithheld reports whether a's client may not have content of an origin in the repository of ref.
func (h *Handler) isWithheld(a *response, ref content.Ref, origin content.Origin) bool {
	switch origin {
	case content.UnprovenOrigin:
		return a.needsPublic && h.Guard.Decide(a.identity, access.Pull, ref.Registry, ref.Repo).IfPublic
	case content.PushedOrigin:
		id := a.identity
		if id == nil {
			id, _ = h.Guard.Identify(a.r, false) // no rule has asked; after an error it has what is proven
		}
		return h.Guard.HasPrivatePushes(ref.Registry) && (id == nil || h.Guard.HidesPushes(id, ref.Registry, ref.Repo))
	}
	return false
}

// isRestricted reports whether a's client may have only some of a repository.
func (h *Handler) isRestricted(a *response, repo content.Ref) bool {
	return h.mayWithhold(a, repo) && (h.isWithheld(a, repo, content.UnprovenOrigin) || h.isWithheld(a, repo, content.PushedOrigin))
}

// checkStillPublic repeats the check of the repository, because the fetch may have shown that it has turned private.
func (h *Handler) checkStillPublic(a *response, ref content.Ref) error {
	if !a.needsPublic {
		return nil
	}
	if err := h.Guard.Check(h.guarded(a, access.Pull), a.identity, ref.Registry, ref.Repo); err != nil {
		return accessError(err)
	}
	return nil
}

var errUnprovenList = errors.New("only the credentials have got this list")

// vet returns the response for a client that may not have what the Store has found, or nil.
func (h *Handler) vet(ctx context.Context, a *response, ref content.Ref, found cache.Found) error {
	if err := h.checkStillPublic(a, ref); err != nil {
		return err
	}
	if found.Reason != nil && !found.Reason.Newest.IsZero() { // the response names this digest too
		if err := h.vetContent(ctx, a, ref, cache.Found{Desc: content.Desc{Digest: found.Reason.Newest}, AsOf: found.AsOf}); err != nil {
			return err
		}
	}
	return h.vetContent(ctx, a, ref, found)
}

func (h *Handler) vetContent(ctx context.Context, a *response, ref content.Ref, found cache.Found) error {
	origin := h.Visibility.OriginOf(ref, found)
	if a.needsPublic && origin != content.PushedOrigin {
		h.Visibility.NoteUse(ctx, ref)
	}
	if !h.isWithheld(a, ref, origin) {
		return nil
	}
	err := errUnprovenList
	if ref.Kind == content.KindManifest || ref.Kind == content.KindBlob {
		if err = h.Visibility.Prove(ctx, ref, found, h.waitForProof(a, ref, origin)); err == nil {
			return nil
		}
	}
	if origin == content.PushedOrigin || content.IsAbsent(err) {
		return h.needsLogin(a, ref)
	}
	return h.unproven(a, ref, err)
}

func (h *Handler) waitForProof(a *response, ref content.Ref, origin content.Origin) time.Duration {
	if origin == content.PushedOrigin { // The registry seldom has it.
		return briefWait
	}
	if earlier, _ := h.Visibility.LastPublic(ref); !earlier.IsZero() {
		return briefWait
	}
	return proofWait(h.guarded(a, access.Pull))
}

// vetFailure returns the response for an error of the Store.
func (h *Handler) vetFailure(ctx context.Context, a *response, ref content.Ref, failure error) error {
	if err := h.checkStillPublic(a, ref); err != nil {
		return err
	}
	if content.IsNotProvenPublic(failure) {
		return h.unproven(a, ref, failure)
	}
	if isBlocked(failure) && ref.Tag != "" { // The message names the tag's digest.
		if history := h.Store.History(ref); len(history) > 0 {
			named := cache.Found{Desc: content.Desc{Digest: history[0].Digest}, AsOf: history[0].Since}
			if err := h.vetContent(ctx, a, ref, named); err != nil {
				return err
			}
		}
	}
	return failure
}

// openLastPublic serves a tag that a user's pull has moved while anonymous requests fail. Without an account, the registry would count as
// down, and the tag would keep its digest. refusal is returned if that does not apply.
func (h *Handler) openLastPublic(ctx context.Context, a *response, tag content.Ref, refusal error) (*cache.Blob, error) {
	if tag.Tag == "" || !errors.Is(refusal, errUnproven) {
		return nil, refusal
	}
	d, until := h.Visibility.LastPublic(tag)
	if d.IsZero() {
		return nil, refusal
	}
	b, err := h.Store.Open(ctx, tag.At(d), content.Whole)
	if err != nil {
		return nil, refusal
	}
	if h.Visibility.OriginOf(tag.At(d), b.Found) != content.PublicOrigin {
		_ = b.Close()
		return nil, refusal
	}
	b.AsOf, b.Aged = until, cache.Unconfirmed
	return b, nil
}

// errUnproven marks the responses of unproven.
var errUnproven = errors.New("the content is not known to be public")

// unproven responds to a request in a public repository for which the registry has not said whether the content is public.
func (h *Handler) unproven(a *response, ref content.Ref, cause error) error {
	r := h.guarded(a, access.Pull)
	response := errorResponse(h.withoutProof(r, ref, cause, canChallenge(r) && !a.isSite()), ref.Kind)
	response.cause = errors.Join(response.cause, errUnproven)
	return response
}

func (h *Handler) needsLogin(a *response, ref content.Ref) error {
	r, why := h.guarded(a, access.Pull), "this is not public in "+repository(ref)
	refusal := &access.Refusal{Status: http.StatusForbidden, Message: why + ", so it requires a user account"}
	if r.Own && !r.Tunnel && (a.identity == nil || a.identity.Anonymous()) {
		refusal = h.Guard.WantLogin(r, why, "repository:"+r.Named+":pull")
	}
	if a.isSite() && !canChallenge(r) { // After a denial, it would withdraw the repository's public images too.
		return refuse(errorKind{http.StatusNotFound, unknown(ref.Kind), refused}, "%s", refusal.Message)
	}
	response := errorResponse(accessError(refusal), ref.Kind)
	response.cause = ErrOnlyForUsers
	return response
}

// closedEntries returns the tags or digests of a list that a's client must not see. The error says that it may see none.
func (h *Handler) closedEntries(a *response, ref content.Ref, list []byte) (map[string]bool, error) {
	if !content.HasClosedField(list) || !h.isRestricted(a, ref) {
		return nil, nil
	}
	var doc struct {
		Closed []string `json:"tidepoolClosed"`
	}
	if err := json.Unmarshal(list, &doc); err != nil {
		return nil, unreadable(err)
	}
	if slices.Contains(doc.Closed, content.AllClosed) || len(doc.Closed) > 0 && h.wantsLoginForList(a, ref) {
		return nil, h.needsLogin(a, ref)
	}
	closed := map[string]bool{}
	for _, entry := range doc.Closed {
		closed[entry] = true
	}
	return closed, nil
}

// wantsLoginForList reports whether a's client gets a challenge rather than a list with omissions. Many clients send their login only after a
// challenge, and would take that list for the whole one. Those without a login return with an anonymous session, and then get it.
func (h *Handler) wantsLoginForList(a *response, ref content.Ref) bool {
	if field(a.r, content.ImportHeader) != "" { // tidepool delete decides by the list what else goes with an image
		return true
	}
	isAnonymous, isCommand := a.identity == nil || a.identity.Anonymous(), a.clientKind().has(chained) && !a.isSite()
	return isAnonymous && canChallenge(h.guarded(a, access.Pull)) && h.Guard.AllowsLogins(access.Pull, ref.Registry, ref.Repo) &&
		(isCommand || h.Guard.OffersSession(a.r))
}

// openReferrers returns a list of referrers without the field Closed, and without the entries that a's client must not see.
func (h *Handler) openReferrers(a *response, ref content.Ref, list []byte) ([]byte, error) {
	if !content.HasClosedField(list) {
		return list, nil
	}
	closed, err := h.closedEntries(a, ref, list)
	if err != nil {
		return nil, err
	}
	var index content.ReferrerList
	if err := json.Unmarshal(list, &index); err != nil {
		return nil, unreadable(err)
	}
	index.Closed = nil
	index.Manifests = slices.DeleteFunc(index.Manifests, func(entry json.RawMessage) bool {
		var d content.Descriptor
		return json.Unmarshal(entry, &d) != nil || closed[d.DigestText]
	})
	return json.Marshal(index)
}
