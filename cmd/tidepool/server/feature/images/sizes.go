package images

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/guard"
)

const memberSizesPath = "/sizes" // POST: sizesQuery → bytes by repository, or by retention

type sizesQuery struct {
	Repository string `json:"repository,omitempty"` // its bytes are wanted by retention
}

// bySize is the order of repositories by their bytes on disk. Unlike the other orders, no member can apply it alone.
const bySize = "size"

// sizeCache keeps the sizes of this server's repositories for a hundred times as long as it took to add them up. A small store is thus
// always current, and browsing a huge one costs at most 1% of a CPU.
type sizeCache struct {
	mu      sync.Mutex
	sizes   map[string]map[cache.Retention]int64 // never changed
	expires time.Time
}

func (c *sizeCache) get(store *cache.Cache) map[string]map[cache.Retention]int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if began := time.Now(); !began.Before(c.expires) {
		c.sizes = store.RepositorySizes()
		c.expires = time.Now().Add(100 * time.Since(began))
	}
	return c.sizes
}

func (c *sizeCache) forget() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.expires = time.Time{}
}

func (s *service) ownSizes(_ context.Context, q sizesQuery) (map[string]int64, error) {
	sizes := map[string]int64{}
	for name, retained := range s.sizes.get(s.Store) {
		for retention, size := range retained {
			if q.Repository == "" {
				sizes[name] += size
			} else if q.Repository == name {
				sizes[retention.String()] = size
			}
		}
	}
	return sizes, nil
}

// allSizes adds up the answers of all members, and returns those that did not respond.
func (s *service) allSizes(ctx context.Context, q sizesQuery, wereSilent []string) (sizes map[string]int64, silent []string) {
	sizes, _ = s.ownSizes(ctx, q) // it never fails
	answers, silent := s.askOthers[map[string]int64](ctx, wereSilent, memberSizesPath, q)
	for _, answer := range answers {
		for key, size := range answer {
			if isRepository := strings.Contains(key, "/"); isRepository == (q.Repository == "") { // 1.6.0 always answers by repository
				sizes[key] += size
			}
		}
	}
	return sizes, silent
}

// largestRepositories returns a page of the repositories by size. It includes those without tags, whose images were pulled by digest.
func (s *service) largestRepositories(ctx context.Context, q listQuery, offset int) repositoryList {
	all := q
	all.Sort = "name"
	all.Limit = math.MaxInt32
	doc, sizes := s.repositoriesBy(ctx, all, 0)
	for _, r := range doc.Repositories {
		delete(sizes, r.Name)
	}
	for name, size := range sizes {
		ref := (&row{Repository: name}).ref()
		isSelected := q.Filter == "" && strings.Contains(name, q.Search)
		if isSelected && ref.Registry != content.ListsRegistry && guard.MayRead(ctx, ref) {
			doc.Repositories = append(doc.Repositories, repository{Name: name, Size: size})
		}
	}
	slices.SortFunc(doc.Repositories, func(a, b repository) int { return cmp.Or(cmp.Compare(b.Size, a.Size), cmp.Compare(a.Name, b.Name)) })
	total := len(doc.Repositories)
	doc.Total = &total
	doc.More = total > q.Limit
	doc.Repositories = doc.Repositories[min(offset, total):min(q.Limit, total)]
	return doc
}
