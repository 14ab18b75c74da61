package feature

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/names"
)

// Locate is names.Locate for the images, or the repositories, that the cluster has.
func (h *Host) Locate(ctx context.Context, name names.Name) (names.Name, error) {
	return names.Locate(name, func(meaning names.Name) (content.Digest, bool) {
		if meaning.Ref == meaning.Ref.Repository() {
			return content.Digest{}, slices.ContainsFunc(meaning.Places, func(at content.Ref) bool { return h.hasTags(ctx, at) })
		}
		_, o := h.Follow(ctx, DryRun{Names: meaning.Places, Mode: content.Probing}, h.Timing.MemberTimeout)
		return o.Digest, o.Failure != DeletedUpstream && o.Failure != Denied
	})
}

// Target returns the image that an operator means to change. An unknown registry and an ambiguous name are errors.
func (h *Host) Target(ctx context.Context, text string) (names.Name, error) {
	name, err := h.Live().Names.Resolve(text)
	if err := cmp.Or(err, name.Unknown()); err != nil {
		return name, err
	}
	return h.Locate(ctx, name)
}

// PlaceOf returns the place from which a pull gets an image, or the first that has any tags of a repository.
func (h *Host) PlaceOf(ctx context.Context, name names.Name) content.Ref {
	switch {
	case len(name.Places) == 1:
		return name.Places[0]
	case name.Ref == name.Ref.Repository():
		return name.Places[max(0, slices.IndexFunc(name.Places, func(at content.Ref) bool { return h.hasTags(ctx, at) }))]
	}
	place, _ := h.Follow(ctx, DryRun{Names: name.Places, Mode: content.Probing}, h.Timing.MemberTimeout)
	return place
}

func (h *Host) hasTags(ctx context.Context, repo content.Ref) bool {
	list, err := h.Store.Open(ctx, repo.TagList(), content.Whole)
	if err != nil {
		return errors.Is(err, content.ErrUnsupported) // there are too many for one list
	}
	defer func() { _ = list.Close() }()
	var doc content.TagList
	return json.Unmarshal(list.Bytes(), &doc) == nil && len(doc.Tags) > 0
}
