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
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/guard"
)

const (
	memberSizesPath = "/sizes" // POST: sizesQuery → bytes by retention
	memberUsagePath = "/usage" // POST: nothing → diskUsage
)

type sizesQuery struct {
	Repository string `json:"repository"`
}

// Sharing divides bytes by whether other repositories have them on the same disk.
type Sharing struct {
	Own    int64 `json:"own_bytes"`
	Shared int64 `json:"shared_bytes"`
}

func (s *Sharing) add(other Sharing) { s.Own, s.Shared = s.Own+other.Own, s.Shared+other.Shared }

// DiskTotal accounts for all that the disks hold. Shared content counts once on each disk.
type DiskTotal struct {
	Used int64 `json:"used_bytes"` // the sum of the following
	Sharing
	Other     int64 `json:"other_bytes"` // in no repository
	HasBucket bool  `json:"bucket,omitempty"`
}

// diskUsage is what fills the disks of one or all members.
type diskUsage struct {
	Repositories map[string]Sharing `json:"repositories"`
	Total        DiskTotal          `json:"total"`
}

// MaxRepositories is the greatest limit for a list by size. That list costs as much for one page as for all.
const MaxRepositories = maxOffset

// bySize is the order of repositories by their bytes on disk. Unlike the other orders, no member can apply it alone.
const bySize = "size"

// sizeCache keeps the sizes of this server's repositories for a hundred times as long as it took to add them up. A small store is thus
// always current, and browsing a huge one costs at most 1% of a CPU.
type sizeCache struct {
	mu      sync.Mutex
	sizes   cache.DiskUsage // never changed
	expires time.Time
}

func (c *sizeCache) get(store *cache.Cache) cache.DiskUsage {
	c.mu.Lock()
	defer c.mu.Unlock()
	if began := time.Now(); !began.Before(c.expires) {
		c.sizes = store.DiskUsage()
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
	if usage := s.sizes.get(s.Store).Repositories[q.Repository]; usage != nil {
		for retention, size := range usage.ByRetention {
			sizes[retention.String()] = size
		}
	}
	return sizes, nil
}

// sizesByRetention adds up the answers of all members about the repository of q, and returns those that did not respond.
func (s *service) sizesByRetention(ctx context.Context, q listQuery, wereSilent []string) (sizes map[string]int64, silent []string) {
	sizes, _ = s.ownSizes(ctx, sizesQuery{q.Repository}) // it never fails
	answers, silent := s.askUnlessHere[map[string]int64](ctx, q, wereSilent, memberSizesPath, sizesQuery{q.Repository})
	for _, answer := range answers {
		for retention, size := range answer {
			sizes[retention] += size
		}
	}
	return sizes, silent
}

func (s *service) ownUsage(context.Context, struct{}) (diskUsage, error) {
	disk := s.sizes.get(s.Store)
	usage := diskUsage{make(map[string]Sharing, len(disk.Repositories)),
		DiskTotal{disk.Own + disk.Shared + disk.Other, Sharing{disk.Own, disk.Shared}, disk.Other, s.Bucket != nil}}
	for name, r := range disk.Repositories {
		usage.Repositories[name] = Sharing{r.Own, r.Shared}
	}
	return usage, nil
}

// usage adds up the disks of all members, and returns those that did not respond.
func (s *service) usage(ctx context.Context, q listQuery, wereSilent []string) (all diskUsage, silent []string) {
	all, _ = s.ownUsage(ctx, struct{}{}) // it never fails
	answers, silent := s.askUnlessHere[diskUsage](ctx, q, wereSilent, memberUsagePath, struct{}{})
	for _, answer := range answers {
		for name, sharing := range answer.Repositories {
			sharing.add(all.Repositories[name])
			all.Repositories[name] = sharing
		}
		all.Total.add(answer.Total.Sharing)
		all.Total.Used += answer.Total.Used
		all.Total.Other += answer.Total.Other
	}
	return all, silent
}

// withSize adds a repository's bytes. A client without the admin permission must not learn what other repositories have.
func (r Repository) withSize(ctx context.Context, sharing Sharing) Repository {
	r.Size = sharing.Own + sharing.Shared
	if !guard.IsReader(ctx) {
		r.Sharing = &sharing
	}
	return r
}

// largestRepositories returns a page of the repositories by size. It includes those without tags, whose images were pulled by digest.
func (s *service) largestRepositories(ctx context.Context, q listQuery, offset int) RepositoryList {
	all := q
	all.Sort = "name"
	all.Limit = math.MaxInt32
	doc, sizes := s.repositoriesBy(ctx, all, 0)
	for _, r := range doc.Repositories {
		delete(sizes, r.Name)
	}
	for name, sharing := range sizes {
		ref := (&row{Repository: name}).ref()
		isSelected := q.Filter == "" && strings.Contains(name, q.Search)
		if isSelected && guard.MayRead(ctx, ref) {
			doc.Repositories = append(doc.Repositories, Repository{Name: name}.withSize(ctx, sharing))
		}
	}
	slices.SortFunc(doc.Repositories, func(a, b Repository) int { return cmp.Or(cmp.Compare(b.Size, a.Size), cmp.Compare(a.Name, b.Name)) })
	total := len(doc.Repositories)
	doc.Total = &total
	doc.More = total > q.Limit
	doc.Repositories = doc.Repositories[min(offset, total):min(q.Limit, total)]
	return doc
}
