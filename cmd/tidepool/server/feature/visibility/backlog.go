package visibility

import (
	"context"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
)

const (
	// backlogPause keeps the two requests of each check within the rate of other background work, which no registry is known to ban.
	backlogPause = 2 * time.Second
	backlogRetry = 30 * time.Second
)

// backlog has the fetched repositories that still need a check, each with an object to ask for.
type backlog struct {
	*sync.Mutex
	objects map[string]content.Ref // by repository
	queues  map[string]*queue      // by registry
}

// queue orders the backlog of one registry. It may have names that have left the backlog, or have some twice.
type queue struct {
	names []string // the next one is last
	wake  chan struct{}
}

func newBacklog() backlog {
	return backlog{new(sync.Mutex), map[string]content.Ref{}, map[string]*queue{}}
}

// queueOf requires the lock.
func (b backlog) queueOf(registry string) *queue {
	if b.queues[registry] == nil {
		b.queues[registry] = &queue{wake: make(chan struct{}, 1)}
	}
	return b.queues[registry]
}

// add puts a repository first, because what was fetched last is the most likely to be pulled.
func (b backlog) add(ref content.Ref) {
	b.Lock()
	defer b.Unlock()
	name, q := nameOf(ref), b.queueOf(ref.Registry)
	_, isQueued := b.objects[name]
	if !isQueued {
		q.names = append(q.names, name)
		system.Wake(q.wake)
	}
	if !isQueued || ref.Kind == content.KindManifest {
		b.objects[name] = ref
	}
}

func (b backlog) has(ref content.Ref) bool {
	b.Lock()
	defer b.Unlock()
	_, has := b.objects[nameOf(ref)]
	return has
}

func (b backlog) remove(ref content.Ref) {
	b.Lock()
	defer b.Unlock()
	delete(b.objects, nameOf(ref))
}

// next returns the first object of a registry, which stays in the backlog, or else a channel that reports when there is one.
func (b backlog) next(registry string) (content.Ref, <-chan struct{}) {
	b.Lock()
	defer b.Unlock()
	q := b.queueOf(registry)
	for ; len(q.names) > 0; q.names = q.names[:len(q.names)-1] {
		if ref, ok := b.objects[q.names[len(q.names)-1]]; ok {
			return ref, nil
		}
	}
	return content.Ref{}, q.wake
}

// postpone moves the first repository of a registry to the end, so that one that always fails does not block the others.
func (b backlog) postpone(registry string) {
	b.Lock()
	defer b.Unlock()
	if q := b.queueOf(registry); len(q.names) > 1 {
		first := q.names[len(q.names)-1]
		copy(q.names[1:], q.names)
		q.names[0] = first
	}
}

// checkBacklog checks a registry's backlog until ctx ends. It begins with what was stored under an earlier configuration or release.
func (s *service) checkBacklog(ctx context.Context, registry string) {
	for _, manifest := range s.Store.LatestManifests(registry) {
		if _, isKnown := s.verdicts.Get(nameOf(manifest)); !isKnown && !isAlwaysPublic(manifest) {
			s.backlog.add(manifest)
		}
	}
	ctx = content.WithUrgency(ctx, content.Revalidation)
	for ctx.Err() == nil {
		ref, wake := s.backlog.next(registry)
		if wake == nil {
			_ = system.Sleep(ctx, s.checkQueued(ctx, ref))
			continue
		}
		select {
		case <-wake:
		case <-ctx.Done():
		}
	}
}

// checkQueued checks the first repository of a backlog, and returns how long to pause.
func (s *service) checkQueued(ctx context.Context, ref content.Ref) time.Duration {
	v, isKnown := s.verdicts.Get(nameOf(ref))
	last, _ := s.attempts.Get(nameOf(ref))
	if isRetry := v.Value && last.err != nil; isKnown && !isRetry { // another member has checked it
		s.backlog.remove(ref)
		return 0
	}
	switch err := s.checkRepository(ctx, ref, 0); {
	case content.IsAbsent(err): // the credentials do not get it either; the next fetch names another object
		s.backlog.remove(ref)
	case err != nil:
		s.backlog.postpone(ref.Registry)
		return backlogRetry
	}
	return backlogPause
}
