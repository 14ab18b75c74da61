package cache

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/catalog"
	"github.com/tidepool-oci/tidepool/cache/internal/delta/earlier"
	"github.com/tidepool-oci/tidepool/cache/internal/permission"
	"github.com/tidepool-oci/tidepool/cache/internal/store"
)

// EarlierLayers returns from which layers of earlier images a layer can be made, by the manifests and tags that this cache has.
func (c *Cache) EarlierLayers(ctx context.Context, layer Ref) content.Earlier {
	repo := c.earlierRepository(layer)
	c.permissions.Access.EachManifest(layer, func(x permission.Confirmation) bool {
		repo.Seen[x.Ref.Digest] = x.At
		return true
	})
	c.catalog.EachTag(layer, func(tag Ref, n catalog.Tag) { repo.Tags[tag.Tag] = n.Digest })
	stored := repo.Config
	repo.Config = func(d Digest, isNew bool) []byte {
		config := stored(d, isNew)
		if config == nil && isNew && d != layer.Digest { // the client needs it anyway, but its download must not wait for itself
			config = c.fetchConfig(ctx, layer.Blob(d))
		}
		return config
	}
	repo.Others = func() []earlier.Image {
		home := layer.Registry + "/" + layer.Repo
		return slices.DeleteFunc(slices.Clone(c.recentImages.get(c.findRecentImages)), func(m earlier.Image) bool { return m.Home == home })
	}
	return repo.For(layer.Digest)
}

// earlierRepository returns a repository of which no manifest and no tag is known yet.
func (c *Cache) earlierRepository(repo Ref) earlier.Repository {
	return earlier.Repository{
		Seen: map[Digest]time.Time{}, Tags: map[string]Digest{}, Parents: c.ParentsOf,
		History: func(tag string) (all []Digest) {
			for _, version := range c.History(Ref{Registry: repo.Registry, Repo: repo.Repo, Kind: KindManifest, Tag: tag}) {
				all = append(all, version.Digest)
			}
			return all
		},
		Manifest: c.store.PeekManifest,
		Config: func(d Digest, _ bool) []byte {
			doc := c.store.PeekDocument(KindBlob, d)
			if doc == nil {
				return nil
			}
			return doc.Data
		},
	}
}

// fetchConfig returns a small blob, or nil.
func (c *Cache) fetchConfig(ctx context.Context, ref Ref) []byte {
	if size, ok := c.fetcher.SizeOf(content.RequestOf(ctx, ref)); !ok || size > store.SmallBlob {
		return nil
	}
	b, err := c.Open(ctx, ref, Whole)
	if err != nil {
		return nil
	}
	defer func() { _ = b.Close() }()
	var config bytes.Buffer
	if b.SendRange(ctx, &config, 0, -1) != nil {
		return nil
	}
	return config.Bytes()
}

// The images of other repositories that are compared with a new one are the last few of the repositories that were used last.
const maxRecentRepositories, maxRecentManifests = 256, 6

func (c *Cache) findRecentImages() (images []earlier.Image) {
	type confirmed struct {
		ref Ref
		at  time.Time
	}
	newestFirst := func(a, b confirmed) int {
		return cmp.Or(b.at.Compare(a.at), cmp.Compare(a.ref.Digest.Key(), b.ref.Digest.Key()), cmp.Compare(a.ref.Repo, b.ref.Repo))
	}
	byRepository := map[Ref][]confirmed{}
	c.permissions.Access.EachManifest(Ref{}, func(x permission.Confirmation) bool {
		all := append(byRepository[x.Ref.Repository()], confirmed{x.Ref, x.At})
		slices.SortStableFunc(all, newestFirst)
		byRepository[x.Ref.Repository()] = all[:min(len(all), maxRecentManifests)]
		return true
	})
	repositories := slices.Collect(maps.Values(byRepository))
	slices.SortStableFunc(repositories, func(a, b []confirmed) int { return newestFirst(a[0], b[0]) })
	for _, manifests := range repositories[:min(len(repositories), maxRecentRepositories)] {
		repo := c.earlierRepository(manifests[0].ref)
		for _, m := range manifests {
			repo.Seen[m.ref.Digest] = m.at
		}
		for _, m := range manifests {
			if image := repo.Image(m.ref.Digest, false); len(image.Layers) > 0 {
				image.Home = m.ref.Registry + "/" + m.ref.Repo
				images = append(images, image)
			}
		}
	}
	return images
}

// recentImages keeps the result of findRecentImages, which reads all permissions. It is kept for fifty times as long as it took to make,
// so a small site sees every image at once, and a large one spends little on it.
type recentImages struct {
	mu     sync.Mutex
	images []earlier.Image
	until  time.Time
}

func (r *recentImages) get(find func() []earlier.Image) []earlier.Image {
	r.mu.Lock()
	defer r.mu.Unlock()
	if began := time.Now(); !began.Before(r.until) {
		r.images = find()
		r.until = time.Now().Add(min(50*time.Since(began), time.Minute))
	}
	return r.images
}
