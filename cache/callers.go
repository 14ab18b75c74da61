package cache

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

// Some registries are asked with their callers' own logins (see Options.Callers). Such a registry's permission for a
// repository is valid only for one caller. It is kept in memory, for minutes. The fact that a digest is in the
// repository is the same for all callers. It is recorded in the metadata for all of them. Stored content is served if
// both are known.

// anyCaller stands for all callers of a registry in the metadata. A real Caller is longer, so it can never have this
// value.
const anyCaller Caller = "*"

// Member is the caller of requests from other members of the cluster, for registries that are asked with their callers'
// own logins. The other member asks the registry itself, with the login of its client. A request that comes through the
// client listener never has this caller.
const Member Caller = "*member"

// callerAnswers records which caller a registry has allowed which repository.
type callerAnswers struct {
	mu     sync.Mutex
	byRepo simplelru.LRUCache[callerRepo, repoAnswers]
}

// callerRepo is a caller and a repository.
type callerRepo struct {
	caller         Caller
	registry, repo string
}

// repoAnswers has a registry's answers to one caller for one repository.
type repoAnswers struct {
	// yes is the time of the last permitted request, by kind. Lists may need another permission than content.
	yes [KindReferrers + 1]time.Time
	no  time.Time // time of the last refusal
}

// maxCallerRepos limits the memory that unknown callers can use. If an entry is lost, the registry is asked again.
const maxCallerRepos = 1 << 16

func newCallerAnswers() *callerAnswers {
	all, _ := simplelru.NewLRU[callerRepo, repoAnswers](maxCallerRepos, nil) // fails only for a size below 1
	return &callerAnswers{byRepo: all}
}

// record records the answer to a request that began at a time. A "not found" changes nothing: it applies to one object
// only, even if some registries also send it instead of a refusal. The permission expires soon in any case.
func (p *callerAnswers) record(req Request, began time.Time, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	s, _ := p.byRepo.Get(repoOf(req))
	switch {
	case err == nil || errors.Is(err, ErrUnchanged):
		s.yes[req.Ref.Kind] = later(s.yes[req.Ref.Kind], began)
	case errors.Is(err, ErrDenied):
		s.no = time.Now() // cancels all requests that began before and are answered later
	default:
		return
	}
	p.byRepo.Add(repoOf(req), s)
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func repoOf(req Request) callerRepo { return callerRepo{req.Caller, req.Ref.Registry, req.Ref.Repo} }

// allowed returns when a registry last allowed req; zero: never, or it has refused the caller since. A permission for manifests
// includes blobs. The reverse is not true for all registries.
func (p *callerAnswers) allowed(req Request) time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	s, _ := p.byRepo.Get(repoOf(req))
	at := s.yes[req.Ref.Kind]
	if req.Ref.Kind == KindBlob {
		at = later(at, s.yes[KindManifest])
	}
	if !at.After(s.no) {
		return time.Time{}
	}
	return at
}

// recheckAccess asks the registry whether the caller may still read the repository. All requests of the caller for the
// repository at the same time share one request.
func (c *Cache) recheckAccess(ctx context.Context, req Request) error {
	whole := req.For(Ref{Registry: req.Ref.Registry, Repo: req.Ref.Repo, Kind: req.Ref.Kind}).Key()
	for {
		_, joined, err := c.accessRechecks.Do(ctx, whole, 0, func(ctx context.Context) (struct{}, error) {
			_, err := c.headUpstream(ctx, req)
			return struct{}{}, err
		})
		switch {
		case !joined, err != nil && !errors.Is(err, ErrNotFound): // a "not found" applies to one digest only
			return err
		case c.hasAccess(req):
			return nil
		}
	}
}
