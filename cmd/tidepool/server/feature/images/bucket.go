package images

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/imagename"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
)

// Of a registry in a bucket, the disk has only what was pulled here. Operators are shown what the bucket has.

// bucketListTimeout is how long the bucket may take for one small request.
const bucketListTimeout = 4 * time.Second

// checkBucket returns an error unless the bucket responds. A list may then take any time, because it ends if the bucket falls silent.
func (s *service) checkBucket(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, bucketListTimeout)
	defer cancel()
	return s.Bucket.Check(ctx)
}

// imagesInBucket returns one image more than q asks for, of each registry in the bucket.
func (s *service) imagesInBucket(ctx context.Context, q imagesQuery) (all []StoredImage, err error) {
	if err := s.checkBucket(ctx); err != nil {
		return nil, err
	}
	isListed := func(tag content.Ref) bool {
		_, attached := content.AttachedTo(tag.Tag)
		isHidden := attached && !mayBeOwnDigest(tag.Tag) && !strings.Contains(q.search, "sha256-")
		return !isHidden && strings.Contains(tag.String(), q.search) && q.mayRead(tag)
	}
	var names []content.Ref
	var digests []content.Digest
	for _, registry := range s.Live().Config.HostedNames() {
		images, err := s.Bucket.Images(ctx, registry, isListed, q.most+1)
		if err != nil {
			return nil, err
		}
		for _, i := range images {
			names = append(names, i.Ref)
			digests = append(digests, i.Digest)
			all = append(all, StoredImage{Image: i.Ref.String(), Whole: i.Whole, Platforms: i.Platforms, Size: i.Bytes,
				Pinned: true, Pushed: true, Retention: cache.RetainedPushed, Pulled: s.Store.Pulled(i.Ref)})
		}
	}
	for i, o := range s.outcomes(ctx, names, digests, nil) {
		all[i].show(o)
	}
	return all, nil
}

// withBucket returns what list returns, with the images of the bucket in place of their copies.
func (s *service) withBucket(ctx context.Context, q imagesQuery, list func() Images) Images {
	var doc Images
	var listing sync.WaitGroup
	listing.Go(func() { doc = list() })
	images, err := s.imagesInBucket(ctx, q)
	listing.Wait()
	if err != nil {
		s.Log.Warn("cannot list the images in the bucket", zap.Error(err))
		doc.Silent = append(doc.Silent, shared.TheBucket)
		return doc
	}
	at := map[string]int{}
	for k, i := range images {
		at[i.Image] = k
	}
	for _, i := range doc.Images {
		k, there := at[i.Image]
		switch {
		case there && i.Pulled.After(images[k].Pulled):
			images[k].Pulled = i.Pulled
		case !there && (i.Pushed || !s.InBucket(imagename.TagOf(i.Image).Registry)): // what was pushed to a disk is on its way to the bucket
			images = append(images, i)
		}
	}
	slices.SortStableFunc(images, func(a, b StoredImage) int { return cmp.Compare(a.Image, b.Image) })
	doc.More, doc.Images = doc.More || len(images) > q.most, append([]StoredImage{}, images[:min(len(images), q.most)]...)
	return doc
}

// historyInBucket adds to the history of a tag what the bucket has. That knows all pushes, and this server the images that are gone since.
func (s *service) historyInBucket(ctx context.Context, one *HistoryPlace) error {
	if err := s.checkBucket(ctx); err != nil {
		return err
	}
	tag := imagename.TagOf(one.Image)
	versions, err := s.Bucket.History(ctx, tag)
	if err != nil {
		return err
	}
	for i, was := range one.Was { // a copy on this disk does not count, unless it is still on its way to the bucket
		one.Was[i].Held = s.Store.Replica().Has(tag.At(was.digest()))
	}
	if len(versions) == 0 {
		return nil
	}
	var was []HistoryVersion
	for _, v := range versions {
		was = append(was, HistoryVersion{Digest: v.Digest.String(), Since: v.Since.UTC(), Held: true})
	}
	one.Was, one.Seen = withEarlier(was, one.Was), time.Now().UTC()
	return nil
}

// untaggedInBucket returns the images of a repository that only a digest names. That costs too many requests to do it for all repositories.
func (s *service) untaggedInBucket(ctx context.Context, name string) (rows []*row, _ error) {
	images, err := s.Bucket.Untagged(ctx, (&row{Repository: name}).ref().Repository())
	for d, tag := range images {
		if _, attached := content.AttachedTo(tag); !attached {
			rows = append(rows, &row{Repository: name, Digest: d, FormerTag: tag, Stored: 1, Pinned: true, Pushed: true, Retention: cache.RetainedPushed})
		}
	}
	return rows, err
}
