package images

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/imagename"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
)

// The manifests of an image are at the member that owns its repository, and each of its layers is at the member that owns that. So
// the members list their images with what they lack of them, and then say which of that they have.

// memberImages is what a member sends another one about its images.
type memberImages struct {
	Images []memberImage `json:"images"`
	More   bool          `json:"more"`
}

type memberImage struct {
	StoredImage
	Missing []missingPart `json:"missing,omitempty"`
}

type missingPart struct {
	Digest   string `json:"digest"`
	Size     int64  `json:"size"`
	Platform string `json:"platform,omitempty"`
	Manifest bool   `json:"manifest,omitempty"`
}

// imagesQuery says which images are listed.
type imagesQuery struct {
	search, after string // they have names with this text, which follow that one
	most          int
	mayRead       func(content.Ref) bool
}

const (
	memberImagesPath = "/images" // GET: memberImages
	memberPartsPath  = "/parts"  // POST: partsQuery → partsAnswer
)

// imagesOfMember returns the first images of another member that the client may read.
func (s *service) imagesOfMember(ctx context.Context, member string, q imagesQuery) (all memberImages, err error) {
	for limit := q.most; ; limit *= 2 { // most of them may be others' images
		var page memberImages
		path := memberImagesPath + "?" + url.Values{"search": {q.search}, "after": {q.after}, "limit": {strconv.Itoa(limit)}}.Encode()
		if err := s.Cluster.Call(ctx, member, http.MethodGet, path, nil, &page); err != nil {
			return all, err
		}
		for _, i := range page.Images {
			q.after = i.Image
			if q.mayRead(imagename.TagOf(i.Image)) {
				all.Images = append(all.Images, i)
			}
		}
		all.More = page.More
		if !page.More || len(all.Images) >= q.most {
			return all, nil
		}
	}
}

// imagesOfAll returns the first images of all members. own are those of this one.
func (s *service) imagesOfAll(ctx context.Context, q imagesQuery, own memberImages) Images {
	lists, silent := shared.Gather(ctx, s.Cluster, s.Timing.MemberTimeout, func(ctx context.Context, member string, list *memberImages) (err error) {
		*list, err = s.imagesOfMember(ctx, member, q)
		return err
	})
	lists[s.Cluster.Name] = own
	found, more := map[string]map[string]memberImage{}, false // by image and member
	for member, list := range lists {
		more = more || list.More
		for _, i := range list.Images {
			if found[i.Image] == nil {
				found[i.Image] = map[string]memberImage{}
			}
			found[i.Image][member] = i
		}
	}
	names := slices.Sorted(maps.Keys(found))
	doc := Images{Schema: feature.Schema, Images: []StoredImage{}, More: more || len(names) > q.most}
	names = names[:min(len(names), q.most)]
	images := make([]memberImage, len(names))
	for k, name := range names {
		images[k] = s.oneOf(name, found[name])
	}
	doc.Silent = s.complete(ctx, images, silent)
	for _, i := range images {
		i.settlePin()
		doc.Images = append(doc.Images, i.StoredImage)
	}
	return doc
}

// oneOf returns what the members say of an image as one. If a tag stands for different digests, that of its owner counts.
func (s *service) oneOf(name string, by map[string]memberImage) memberImage {
	members := slices.Sorted(maps.Keys(by))
	if owner := s.Decider(imagename.TagOf(name)); slices.Contains(members, owner) {
		members = slices.Insert(members, 0, owner)
	}
	one := by[members[0]]
	for _, member := range members[1:] {
		other := by[member]
		if other.Digest == one.Digest && other.unknownParts() < one.unknownParts() {
			one.Whole = other.Whole
			one.Platforms = other.Platforms
			one.Size = other.Size
			one.Missing = other.Missing
		}
		one.Pinned, one.Pushed = one.Pinned || by[member].Pinned, one.Pushed || by[member].Pushed
		one.Retention, one.PinnedDigest = max(one.Retention, other.Retention), cmp.Or(one.PinnedDigest, other.PinnedDigest)
		one.Pulled = system.Later(one.Pulled, by[member].Pulled)
	}
	return one
}

// unknownParts returns how many manifests are missing. Nothing is known of what these need.
func (i memberImage) unknownParts() (n int) {
	for _, m := range i.Missing {
		if m.Manifest {
			n++
		}
	}
	return n
}

func (s *service) answerImages(w http.ResponseWriter, req *http.Request) {
	q := req.URL.Query()
	most, _ := strconv.Atoi(q.Get("limit"))
	_ = json.NewEncoder(w).Encode(s.listImages(req.Context(), imagesQuery{search: q.Get("search"), after: q.Get("after"), most: most}))
}
