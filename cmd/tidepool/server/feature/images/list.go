package images

import (
	"context"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/guard"
)

// Images is the document GET /api/v1/images.
type Images struct {
	Schema int           `json:"schema"`
	Images []StoredImage `json:"images"`
	More   bool          `json:"more"`             // there are more than are listed
	Silent []string      `json:"silent,omitempty"` // members that did not answer
}

// StoredImage is a tag or an untagged image whose manifest is stored.
type StoredImage struct {
	Image     string    `json:"image"`
	Digest    string    `json:"digest"`
	Whole     bool      `json:"whole"`
	Platforms []string  `json:"platforms,omitempty"` // of an image for several: those that are stored whole
	Size      int64     `json:"size_bytes"`          // what is stored
	Pinned    bool      `json:"pinned"`
	Pushed    bool      `json:"pushed"`
	Pulled    time.Time `json:"last_pull,omitzero"`
	State     string    `json:"state,omitempty"`    // see feature.Outcome.State
	Fails     bool      `json:"fails,omitempty"`    // otherwise, a new node gets Digest
	Rejected  string    `json:"rejected,omitempty"` // a scanner's rejection of Digest, which is still served

	Retention cache.Retention `json:"retention,omitempty"`
	FormerTag string          `json:"former_tag,omitempty"` // of an untagged image
	Actions   []string        `json:"actions,omitempty"`    // only for the web UI

	PinnedDigest content.Digest `json:"pinned_digest,omitzero"` // of a tag that has moved since it was pinned: the image that is pinned
	PinnedAs     string         `json:"pinned_as,omitempty"`    // of that image: the tag to unpin

	// Only for the web UI.
	IsNewest  bool   `json:"is_newest,omitempty"` // FormerTag has had no later image
	PinAs     string `json:"pin_as,omitempty"`    // that tag, if it was deleted upstream
	Immutable bool   `json:"immutable,omitempty"`
}

// settlePin makes Pinned and Retention describe Digest, once that is final. Until then they describe the tag, and so does PinnedDigest,
// even if it is the same.
func (i *StoredImage) settlePin() {
	hasMoved := i.Retention == cache.RetainedPinned && !i.PinnedDigest.IsZero() && i.PinnedDigest.String() != i.Digest
	if hasMoved {
		i.Pinned, i.Retention = false, cache.RetainedCached
	} else {
		i.PinnedDigest = content.Digest{}
	}
}

// images returns the first stored images whose names contain a text.
func (s *service) images(ctx context.Context, search string, most int) Images {
	q := imagesQuery{search: s.searchText(search), most: most, mayRead: func(ref content.Ref) bool { return guard.MayRead(ctx, ref) }}
	if s.Bucket == nil {
		return s.storedImages(ctx, q)
	}
	return s.withBucket(ctx, q, func() Images { return s.storedImages(ctx, q) })
}

func (s *service) storedImages(ctx context.Context, q imagesQuery) Images {
	own := s.listImages(ctx, q)
	if s.IsAboutAll(ctx, feature.ThisMember) {
		return s.imagesOfAll(ctx, q, own)
	}
	doc := Images{Schema: feature.Schema, Images: []StoredImage{}, More: own.More}
	for _, i := range own.Images {
		i.settlePin()
		doc.Images = append(doc.Images, i.StoredImage)
	}
	return doc
}

// mayBeOwnDigest reports whether a tag such as sha256-HEX may be an image that is tagged after its own digest, as oc-mirror's are.
func mayBeOwnDigest(tag string) bool { return !strings.Contains(tag, ".") }

// listImages returns the first images that are stored here. Signatures and the like belong to their images, and are listed only if
// the text is a part of their tags.
func (s *service) listImages(ctx context.Context, q imagesQuery) (list memberImages) {
	isHidden := func(i cache.Image) bool { return !strings.Contains(q.search, "sha256-") && s.isAttachment(i) }
	// Many tags need not be read: whatever is hidden even if it is pinned is hidden in any case.
	isSurelyHidden := func(ref cache.Ref) bool {
		return !mayBeOwnDigest(ref.Tag) && isHidden(cache.Image{Ref: ref, Pinned: true})
	}
	isListed := func(ref cache.Ref) bool {
		name := ref.String()
		isWanted := strings.Contains(name, q.search) && name > q.after && ref.Registry != content.ListsRegistry
		return isWanted && !isSurelyHidden(ref) && (q.mayRead == nil || q.mayRead(ref))
	}
	s.Store.Images(ctx, isListed, func(i cache.Image) bool {
		if isHidden(i) {
			return true
		}
		if list.More = len(list.Images) == q.most; list.More {
			return false
		}
		one := memberImage{
			Image: i.Ref.String(), Whole: i.Whole, Platforms: i.Platforms, Size: i.Bytes,
			Pinned: i.Pinned, Pushed: i.Pushed, Pulled: i.Pulled, Retention: i.Retention, PinnedDigest: i.PinnedDigest,
		}
		one.show(feature.OutcomeOf(cache.Found{Digest: i.Digest, Reason: i.Reason}, i.Err))
		for _, m := range i.Missing {
			one.Missing = append(one.Missing, missingPart{m.Digest.String(), m.Size, m.Platform, m.Manifest})
		}
		list.Images = append(list.Images, one)
		return true
	})
	return list
}
