package visibility

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// An anonymous client's request for an unproven image has it proven on the spot, but that fails in an outage. So the prover does it beforehand.

const (
	// proofPause keeps the two requests of each proof within the rate of other background work, which no registry is known to ban.
	proofPause = 2 * time.Second
	// After failures, the pause doubles from firstProofRetry up to lastProofRetry.
	firstProofRetry, lastProofRetry = 30 * time.Second, 10 * time.Minute
)

// prover has the repositories whose unproven periods have changed.
type prover struct {
	mu     sync.Mutex
	queues map[string]*proofQueue // by registry
}

type proofQueue struct {
	repos    []content.Ref
	isQueued map[content.Ref]bool
	wake     chan struct{}
}

// queueOf requires the lock.
func (p *prover) queueOf(registry string) *proofQueue {
	if p.queues == nil {
		p.queues = map[string]*proofQueue{}
	}
	if p.queues[registry] == nil {
		p.queues[registry] = &proofQueue{isQueued: map[content.Ref]bool{}, wake: make(chan struct{}, 1)}
	}
	return p.queues[registry]
}

func (p *prover) add(repo content.Ref) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if q := p.queueOf(repo.Registry); !q.isQueued[repo] {
		q.repos, q.isQueued[repo] = append(q.repos, repo), true
		system.Wake(q.wake)
	}
}

// take returns the first repository of a registry, or else a channel that reports when there is one.
func (p *prover) take(registry string) (content.Ref, <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	q := p.queueOf(registry)
	if len(q.repos) == 0 {
		return content.Ref{}, q.wake
	}
	repo := q.repos[0]
	q.repos = slices.Delete(q.repos, 0, 1)
	delete(q.isQueued, repo)
	return repo, nil
}

// prove works on the queue of a registry until ctx ends.
func (s *service) prove(ctx context.Context, registry string) {
	ctx = asOptional(asChecker(ctx, content.Revalidation))
	for retry := firstProofRetry; ctx.Err() == nil; {
		repo, wake := s.prover.take(registry)
		if wake != nil {
			select {
			case <-wake:
			case <-ctx.Done():
			}
			continue
		}
		asked, err := s.proveRepository(ctx, repo)
		switch {
		case err != nil:
			s.prover.add(repo) // last, so that one that always fails does not block the others
			_ = system.Sleep(ctx, retry)
			if !content.IsDeferred(err) {
				retry = min(2*retry, lastProofRetry)
			}
		case asked:
			retry = firstProofRetry
		}
	}
}

// proveRepository returns an error if it has to be tried again.
func (s *service) proveRepository(ctx context.Context, repo content.Ref) (asked bool, _ error) {
	if s.IsPrivate(repo) {
		return false, nil
	}
	// The pause comes first, because the image that has begun a period is not stored yet.
	if s.verdicts.of(repo).publicity.InDoubt() && system.Sleep(ctx, proofPause) != nil {
		return false, ctx.Err()
	}
	for _, m := range s.Store.UnprovenManifests(repo) {
		found := cache.Found{Desc: content.Desc{Digest: m.Ref.Digest}}
		if s.IsPrivate(repo) || s.OriginOf(m.Ref, found) != content.UnprovenOrigin { // its index may have proven it
			continue
		}
		if asked && system.Sleep(ctx, proofPause) != nil {
			return asked, ctx.Err()
		}
		asked = true
		if err := s.proveObject(ctx, m.Ref, m.Size); err != nil && !content.IsAbsent(err) {
			return asked, err
		}
	}
	isOwner := s.Cluster == nil || s.Cluster.Router.Owns(repo)
	if !s.IsPrivate(repo) && s.verdicts.of(repo).publicity.InDoubt() && (asked || isOwner) {
		if err := s.verify(ctx, repo.TagList(), false); err != nil && !content.IsAbsent(err) {
			return true, err
		}
	}
	return asked, nil
}
