package bucket

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// tagList has the tags of a repository with their images, sorted by name.
type tagList struct {
	names  []string
	images []content.Digest
	read   time.Time
}

// TagsAfter implements hosted.Bucket. The first page lists the whole repository, and later ones are cut from that for a short time.
func (b *Bucket) TagsAfter(ctx context.Context, repo content.Ref, last string, n int) (content.TagList, error) {
	repo = repo.Repository()
	all, isKnown := b.tagLists.Get(repo)
	if last == "" || !isKnown || time.Since(all.read) > catalogFor {
		var err error
		if all, err = b.readTagList(ctx, repo); err != nil {
			return content.TagList{}, err
		}
		b.tagLists.Add(repo, all)
	}
	first, isListed := slices.BinarySearch(all.names, last)
	if isListed {
		first++
	}
	end := len(all.names)
	if n >= 0 && n <= end-first {
		end = first + n
	} else { // no page follows
		b.tagLists.Remove(repo)
	}
	page := content.TagList{Tags: slices.Clone(all.names[first:end]), Digests: map[string]content.Digest{}}
	for i := first; i < end; i++ {
		page.Digests[all.names[i]] = all.images[i]
	}
	return page, nil
}

func (b *Bucket) readTagList(ctx context.Context, repo content.Ref) (*tagList, error) {
	r, err := b.listFolders(ctx, repo, "tags/", "uses/")
	if err != nil {
		return nil, err
	}
	images, err := b.imagesOfTags(ctx, r)
	all := new(tagList)
	for name := range images {
		all.names = append(all.names, name)
	}
	slices.Sort(all.names)
	for _, name := range all.names {
		all.images = append(all.images, images[name])
	}
	all.read = time.Now()
	return all, err
}

// listFolders returns a part of a repository's keys. It lists the folders concurrently.
func (b *Bucket) listFolders(ctx context.Context, repo content.Ref, folders ...string) (*contents, error) {
	var mu sync.Mutex // guards r
	r, keys := newContents(repo), string(b.repo(repo))
	return r, each(withSilence(ctx, listSilence), len(folders), func(ctx context.Context, i int) error {
		return b.list(ctx, shortPatience, keys+folders[i], "", maxPage, func(o Object) bool {
			mu.Lock()
			defer mu.Unlock()
			r.add(strings.TrimPrefix(o.Key, keys), o)
			return true
		})
	})
}

// imagesOfTags returns the image of each existing tag in a listing of tags/ and uses/. It reads only the tags that have moved.
func (b *Bucket) imagesOfTags(ctx context.Context, r *contents) (map[string]content.Digest, error) {
	images := make(map[string]content.Digest, len(r.tags))
	var moved []string
	for name, o := range r.tags {
		switch image := r.onlyImageOf(name); {
		case o.Size == 0:
		case image.IsZero():
			moved = append(moved, name)
		default:
			images[name] = image
		}
	}
	var mu sync.Mutex // guards images
	return images, each(ctx, len(moved), func(ctx context.Context, i int) error {
		t, err := b.listedTag(ctx, r.Tagged(moved[i]), r.tags[moved[i]].ETag, shortPatience)
		mu.Lock()
		defer mu.Unlock()
		if !t.digest.IsZero() {
			images[moved[i]] = t.digest
		}
		return err
	})
}
