package permission

import (
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// recentGrants has the latest responses of registries to each caller, in memory.
type recentGrants struct {
	mu     sync.Mutex
	byRepo simplelru.LRUCache[callerRepo, repoResponses]
}

type callerRepo struct {
	caller         content.Caller
	registry, repo string
}

func repoOf(req Request) callerRepo { return callerRepo{req.Caller, req.Ref.Registry, req.Ref.Repo} }

type repoResponses struct {
	granted [content.KindReferrers + 1]time.Time // by kind, because lists may need another permission than content
	denied  time.Time
}

// maxCallerRepos limits the memory that unknown callers can use. If an entry is lost, the registry is asked again.
const maxCallerRepos = 1 << 16

func newRecentGrants() *recentGrants {
	byRepo, _ := simplelru.NewLRU[callerRepo, repoResponses](maxCallerRepos, nil) // fails only for a size below 1
	return &recentGrants{byRepo: byRepo}
}

// record records the response to a request that began at a time. A 404 changes nothing: it applies to one object only, even though some
// registries send it instead of a denial, and the grant expires soon in any case.
func (g *recentGrants) record(req Request, began time.Time, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	last, _ := g.byRepo.Get(repoOf(req))
	switch {
	case isGrant(err):
		last.granted[req.Ref.Kind] = system.Later(last.granted[req.Ref.Kind], began)
	case errors.Is(err, content.ErrDenied):
		last.denied = time.Now() // this also overrides requests that began earlier and are granted later
	default:
		return
	}
	g.byRepo.Add(repoOf(req), last)
}

// allowed returns when a registry last allowed req, or zero if it never did or has denied the caller since. A grant for manifests includes
// blobs. The reverse is not true for all registries.
func (g *recentGrants) allowed(req Request) time.Time {
	g.mu.Lock()
	defer g.mu.Unlock()
	last, _ := g.byRepo.Get(repoOf(req))
	at := last.granted[req.Ref.Kind]
	if req.Ref.Kind == content.KindBlob {
		at = system.Later(at, last.granted[content.KindManifest])
	}
	if !at.After(last.denied) {
		return time.Time{}
	}
	return at
}
