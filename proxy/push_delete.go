package proxy

import (
	"context"
	"errors"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// copyDeleter is a PushStore that deletes what was pushed under a name up to a time, because another member has deleted it.
type copyDeleter interface {
	DeleteCopy(name content.Ref, at time.Time) (had bool, err error)
	DeletedAt(name content.Ref) time.Time
}

// deletingMembers are Members that say whether any of them had what was deleted.
type deletingMembers interface {
	DeletedUpTo(ctx context.Context, repo content.Ref, path string, at time.Time) (had bool)
}

// deleteEverywhere deletes pushed content here and at the other members of the cluster. Any of them may have a copy that this one
// does not have yet.
func (h *Handler) deleteEverywhere(ctx context.Context, a *response) error {
	ref := a.parsed.ref
	store, canDelete := h.Pushes.Store.(copyDeleter)
	if about := a.r.Header.Get(copyHeader); about != "" && fromMember(a.r) && canDelete {
		if at, err := time.Parse(time.RFC3339Nano, about); err == nil {
			if had, err := store.DeleteCopy(ref, at); had || err != nil {
				return err
			}
			return content.ErrNotFound
		}
	}
	err := h.Pushes.Store.DeletePushed(ctx, ref)
	tellsOthers := h.Pushes.Members != nil && a.r.Header.Get(copyHeader) == "" && h.claims(ref.Registry) == nil
	if !tellsOthers || err != nil && !errors.Is(err, content.ErrNotFound) {
		return err
	}
	members, ok := h.Pushes.Members.(deletingMembers)
	if !ok || !canDelete {
		if err == nil {
			h.Pushes.Members.Deleted(ctx, ref, addressOf(ref))
		}
		return err
	}
	if err != nil { // a copy may be on its way here
		if _, err := store.DeleteCopy(ref, time.Now()); err != nil {
			return err
		}
	}
	if members.DeletedUpTo(ctx, ref, addressOf(ref), store.DeletedAt(ref)) {
		return nil
	}
	return err
}

// addressOf returns the address of an object in the client API, whatever name its client has used.
func addressOf(ref content.Ref) string {
	of := "/v2/" + repository(ref)
	switch ref.Kind {
	case content.KindBlob:
		return of + "/blobs/" + ref.Digest.String()
	case content.KindTags:
		return of + "/tags/list"
	case content.KindReferrers:
		return of + "/referrers/" + ref.Digest.String()
	}
	return of + "/manifests/" + ref.Tag + ref.Digest.String()
}

// compared waits until this server knows what was deleted at other members of the cluster while it was away.
func (h *Handler) compared(ctx context.Context) error {
	if h.Pushes == nil {
		return nil
	}
	if m, ok := h.Pushes.Members.(comparingMembers); ok {
		return m.Compared(ctx)
	}
	return nil
}
