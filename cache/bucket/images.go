package bucket

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/manifest"
)

// This file has what operators are shown of the images in a bucket.

// Image is a tag in the bucket.
type Image struct {
	Ref       content.Ref
	Digest    content.Digest
	Bytes     int64    // what its platforms share counts once
	Platforms []string // of an index: those that are there
	Whole     bool     // no platform is missing

	etag string // of its tag, in the listing
}

// Images returns the first n tags of a registry for which match returns true, sorted by name. It lists the tags of one repository after the
// other until it has them.
func (b *Bucket) Images(ctx context.Context, registry string, match func(tag content.Ref) bool, n int) ([]Image, error) {
	repos, err := b.Repositories(ctx, registry, "", -1)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(repos, func(x, y string) int { return cmp.Compare(x+":", y+":") })
	var images []Image
	for some := range slices.Chunk(repos, requestsAtOnce) {
		if len(images) >= n {
			break
		}
		found := make([][]Image, len(some))
		err := each(ctx, len(some), func(ctx context.Context, i int) error {
			repo := content.Ref{Registry: registry, Repo: some[i]}
			prefix := b.repo(repo).tags()
			return b.list(withSilence(ctx, listSilence), shortPatience, prefix, "", maxPage, func(o Object) bool {
				if tag := repo.Tagged(strings.TrimPrefix(o.Key, prefix)); o.Size > 0 && match(tag) {
					found[i] = append(found[i], Image{Ref: tag, etag: o.ETag})
				}
				return len(found[i]) < n
			})
		})
		if err != nil {
			return nil, err
		}
		images = append(images, slices.Concat(found...)...)
	}
	images = images[:min(n, len(images))]
	err = each(ctx, len(images), func(ctx context.Context, i int) error { return unlessMissing(b.describe(ctx, &images[i])) })
	return slices.DeleteFunc(images, func(i Image) bool { return i.Bytes == 0 }), err // it was deleted in the meantime
}

// Check returns an error unless the bucket answers a request for an empty list.
func (b *Bucket) Check(ctx context.Context) error {
	_, err := b.hasAny(ctx, shortPatience, b.Prefix+"names/-/")
	return err
}

// describe completes an image that has only its tag.
func (b *Bucket) describe(ctx context.Context, i *Image) error {
	t, err := b.listedTag(ctx, i.Ref, i.etag, shortPatience)
	if err != nil || t.digest.IsZero() {
		return err
	}
	doc, err := b.knownManifest(ctx, i.Ref.At(t.digest))
	if err != nil {
		return err
	}
	i.Digest, i.Whole = t.digest, true
	sizes, platforms := map[content.Digest]int64{}, doc.Platforms()
	for docs := []*manifest.Document{doc}; len(docs) > 0; docs = docs[1:] {
		sizes[docs[0].Digest] = docs[0].Size
		for _, k := range docs[0].Children {
			if _, counted := sizes[k.Digest]; counted || k.Elsewhere {
				continue
			}
			sizes[k.Digest] = k.Size
			if k.Kind != content.KindManifest {
				continue
			}
			child, err := b.knownManifest(ctx, i.Ref.At(k.Digest))
			switch {
			case err == nil:
				docs = append(docs, child)
			case unlessMissing(err) != nil:
				return err
			default:
				i.Whole, sizes[k.Digest] = false, 0
				delete(platforms, k.Digest.String())
			}
		}
	}
	for _, n := range sizes {
		i.Bytes += n
	}
	i.Platforms = slices.Sorted(maps.Values(platforms))
	return nil
}

// Untagged returns the images of a repository that are neither tagged nor a part of another one, each with a tag that it had, or "".
func (b *Bucket) Untagged(ctx context.Context, repo content.Ref) (map[content.Digest]string, error) {
	r, err := b.listFolders(ctx, repo, "tags/", "uses/", "referrers/")
	if err != nil {
		return nil, err
	}
	tagged, err := b.imagesOfTags(ctx, r)
	if err != nil {
		return nil, err
	}
	images := map[content.Digest]string{}
	for d, uses := range r.uses {
		isInIndex := func(use string) bool { return len(r.uses[indexIn(use)]) > 0 } // a deleted index has no uses of its own
		if !slices.ContainsFunc(uses, func(use string) bool { return tagged[use] == d || isInIndex(use) }) {
			images[d] = slices.Max(append(r.tagsOf(d), ""))
		}
	}
	for _, referrers := range r.referrers {
		for _, d := range referrers {
			delete(images, d)
		}
	}
	return images, nil
}

// Version is an image that a tag stands for, or did.
type Version struct {
	Digest content.Digest
	Since  time.Time
}

// History returns the images of a tag that are still in the bucket: its own, and then the earlier ones from the newest on.
func (b *Bucket) History(ctx context.Context, name content.Ref) ([]Version, error) {
	t := b.tag(name, nil)
	if err := t.read(ctx, shortPatience); err != nil || t.etag == "" {
		return nil, err
	}
	var all []Version
	prefix := string(b.repo(name)) + "uses/"
	err := b.list(withSilence(ctx, listSilence), shortPatience, prefix, "", maxPage, func(o Object) bool {
		image, use, _ := strings.Cut(strings.TrimPrefix(o.Key, prefix), "/")
		if d, err := digestOf(image); err == nil && use == name.Tag && d != t.Digest {
			all = append(all, Version{d, o.Since})
		}
		return true
	})
	slices.SortFunc(all, func(x, y Version) int { return y.Since.Compare(x.Since) })
	if !t.Digest.IsZero() {
		all = slices.Insert(all, 0, Version{t.Digest, t.At})
	}
	return all, err
}
