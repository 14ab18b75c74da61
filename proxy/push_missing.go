package proxy

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/access"
)

// Before a client pushes something, it asks whether that exists. Only 404 makes it go on. But registries refuse to say anything
// about a repository that they do not have, and may be down or limit requests.

// asMissingForPush returns err, or says that the object is missing, if a push would otherwise stop at an error of the registry whose name
// it uses. A pull gets to know that the registry is down or limits requests: to it, a missing image is one that was deleted.
func (h *Handler) asMissingForPush(a *response, err error) error {
	if err != nil && isStoreInDoubt(err) {
		return storeInDoubt(err)
	}
	refused := errors.Is(err, content.ErrDenied)
	if h.Pushes == nil || a.headerSent || errors.Is(err, content.ErrNotFound) || !refused && !content.IsUnreachable(err) ||
		errors.Is(err, content.ErrMembersMissing) {
		return err
	}
	refs := a.parsed.allRefs()
	i := slices.IndexFunc(refs, func(ref content.Ref) bool { return h.Pushes.Takes(ref.Registry) == nil })
	if i < 0 || h.isShared(refs[i].Registry) && a.r.Method != http.MethodHead {
		return err // nobody else has what is in the bucket, so a 404 would say that it was deleted
	}
	id, may := h.mayPush(a, refs[i])
	if !may || (!refused || a.caller == anonymous) && !h.isInPush(a, refs[i], id) {
		return err
	}
	a.goesOn = true
	return fmt.Errorf("%w, treated as %w", err, content.ErrNotFound)
}

// isInPush reports whether a client that may push asks as a part of a push. Pulls do not ask for a blob by HEAD.
func (h *Handler) isInPush(a *response, ref content.Ref, id *access.Identity) bool {
	return a.parsed.ref.Kind == content.KindBlob && a.r.Method == http.MethodHead ||
		id != nil && id.Pushes(a.parsed.name) || h.Pushes.Recent.has(ref) || h.beginsPush(a, ref)
}

// beginsPush reports whether a request is the first one of a push: oras and helm ask by HEAD whether the digest of their manifest exists.
// They pull by GET. Container engines begin a pull by digest with such a request, and other programs may.
func (h *Handler) beginsPush(a *response, ref content.Ref) bool {
	if a.r.Method != http.MethodHead || ref.Kind != content.KindManifest || ref.Digest.IsZero() || a.parsed.ns.given {
		return false
	}
	switch a.clientKind().library {
	case orasLibrary, helmLibrary:
		return true
	case mobyLibrary, buildKitLibrary, containerdLibrary, containersImageLibrary:
		return false
	}
	store, ok := h.Store.(servedChecker)
	return ok && !h.isHosted(ref.Registry) && !store.HasServed(ref)
}

// RecentPushes remembers the repositories to which something was uploaded in the last hour. A nil RecentPushes remembers nothing.
type RecentPushes struct {
	until simplelru.LRUCache[string, time.Time]
}

// maxRecentPushes limits the memory for repositories.
const maxRecentPushes = 10_000

// NewRecentPushes returns an empty RecentPushes.
func NewRecentPushes() *RecentPushes {
	until, _ := lru.New[string, time.Time](maxRecentPushes) // fails only for a size below 1
	return &RecentPushes{until}
}

func (p *RecentPushes) add(ref content.Ref) {
	if p != nil {
		p.until.Add(repository(ref), time.Now().Add(time.Hour))
	}
}

func (p *RecentPushes) has(ref content.Ref) bool {
	if p == nil {
		return false
	}
	until, ok := p.until.Peek(repository(ref))
	return ok && time.Now().Before(until)
}

// storeInDoubt returns the response for an error that isStoreInDoubt recognizes. Nothing was changed.
func storeInDoubt(err error) error {
	return refuse(errorKind{503, "UNAVAILABLE", "tidepool; detail=store"}, "%s", sentence(err.Error(), "")).with("Retry-After", "30")
}
