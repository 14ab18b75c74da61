package proxy

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// claims are Members of which one at a time answers for a repository, after it has learned all that the others have. The Store then stores
// pushes and deletions at the other members itself.
type claims interface {
	// Decides reports whether that is so for a registry now.
	Decides(registry string) bool
	// Await returns when this member may answer for a repository.
	Await(ctx context.Context, repo content.Ref) error
	// StoreBlob returns when an uploaded blob has its copies.
	StoreBlob(ctx context.Context, blob content.Ref) error
	// Complete returns an error if too many members are missing to know all repositories.
	Complete() error
}

// membersMissing is the Cache-Status of a request that was refused because members are missing. It has changed nothing.
const membersMissing = "tidepool; detail=members-missing"

// claims returns the claims that decide about a registry, or nil.
func (h *Handler) claims(registry string) claims {
	if h.Pushes != nil {
		if c, ok := h.Pushes.Members.(claims); ok && c.Decides(registry) {
			return c
		}
	}
	return nil
}

// hasOnlyPushed reports whether nobody but the members has what is in a registry.
func (h *Handler) hasOnlyPushed(ref content.Ref) bool {
	return h.isLocal(ref.Registry) || h.hasNoUpstream(ref.Registry)
}

// readPushed has other members answer a pull of pushed content. If done is false, this one does.
func (h *Handler) readPushed(ctx context.Context, a *response) (done bool, err error) {
	if a.parsed.root || h.Pushes == nil || h.Pushes.Members == nil {
		return false, nil
	}
	refs := a.parsed.allRefs()
	i := slices.IndexFunc(refs, h.hasOnlyPushed)
	switch {
	case i < 0, a.parsed.refusal != nil: // another member would go on to the candidates that this client may not use
		return false, nil
	case h.claims(refs[i].Registry) != nil:
		if fromMember(a.r) || h.byCaller(refs) { // a login stays at this member
			return false, nil
		}
		return h.readAtOwner(a, refs[i])
	case i > 0:
		return false, nil
	}
	if err := h.compared(ctx); err != nil {
		return true, err
	}
	isList := a.parsed.ref.Kind == content.KindTags || a.parsed.ref.Kind == content.KindReferrers
	if fromMember(a.r) || isList && h.isLocal(a.parsed.ref.Registry) { // these lists are joined from all members that have a part
		return false, nil
	}
	return true, h.readAmongMembers(ctx, a)
}

// otherMembersTime is how long a pull that members have rejected is offered to further ones. Each may wait a second for a missing member.
const otherMembersTime = 500 * time.Millisecond

// readAtOwner passes a pull on to the member that should answer for a repository. Any member gives the right answer, but has to claim the
// repository first. If members are missing for that one, the next ones try, and at last this one: they may have the image on their disks.
func (h *Handler) readAtOwner(a *response, repo content.Ref) (done bool, err error) {
	status := 0
	withheld := func(got int) bool {
		status = got
		return got == http.StatusServiceUnavailable && a.w.Header().Get("Cache-Status") == membersMissing ||
			got == http.StatusNotFound && h.hasNoUpstream(repo.Registry) // refuseIfNothingImported answers
	}
	for tried := map[string]bool{}; a.r.Context().Err() == nil; {
		order := slices.DeleteFunc(h.Pushes.Members.Order(repo), func(name string) bool { return tried[name] })
		if len(order) == 0 || order[0] == h.Pushes.Members.Self() || status != 0 && time.Since(a.began) > otherMembersTime {
			break
		}
		tried[order[0]] = true
		missed, err := h.passTo(a, order[0], withheld)
		switch {
		case missed && status == http.StatusNotFound:
			return true, fmt.Errorf("%s: %w", a.parsed.ref, content.ErrNotFound)
		case missed:
		case err == nil || a.headerSent:
			return true, nil
		case errors.Is(err, content.ErrRecalled):
			return true, err
		}
	}
	return false, nil
}
