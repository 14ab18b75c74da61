package feature

import (
	"context"
	"slices"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// Phase is something that a cache miss waits for. Phases nest, and time belongs to the innermost, which has the highest value.
type Phase int

// The phases, the outermost first.
const (
	PhaseMember    Phase = iota + 1 // the router is asking other members
	PhaseFirstByte                  // the upstream or the bucket has not responded yet
	PhaseAuth                       // credential helpers, 401 challenges and token requests
	PhaseLimit                      // rate limits and the limit on concurrent downloads
)

// Stopwatch records what recent cache misses have waited for. It is keyed by content rather than by client request, because several clients
// share one download, which may even have started before any of them asked. Cache hits never touch it.
type Stopwatch struct {
	mu     sync.Mutex // guards the slices, and the ends of their spans
	recent simplelru.LRUCache[content.Ref, []*span]
}

type span struct {
	phase      Phase
	begin, end time.Time // end is zero while it runs
}

const (
	maxTimedObjects = 2048
	maxSpans        = 64 // per object; a download with many ranges or retries drops its earliest ones
)

// NewStopwatch returns an empty Stopwatch.
func NewStopwatch() *Stopwatch {
	recent, _ := lru.New[content.Ref, []*span](maxTimedObjects) // fails only for a size below 1
	return &Stopwatch{recent: recent}
}

type timedRef struct{}

// Timed returns a Source whose calls count as a phase.
func (s *Stopwatch) Timed(source content.Source, phase Phase) content.Source {
	return timedSource{s, source, phase}
}

type timedSource struct {
	*Stopwatch
	source content.Source
	phase  Phase
}

func (t timedSource) Resolve(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	defer t.start(ref, t.phase)()
	return t.source.Resolve(context.WithValue(ctx, timedRef{}, ref), ref, want)
}

func (t timedSource) Open(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	defer t.start(ref, t.phase)()
	return t.source.Open(context.WithValue(ctx, timedRef{}, ref), ref, want)
}

// Waited implements upstream.Options.Waited.
func (s *Stopwatch) Waited(ctx context.Context, what string, since time.Time) {
	phase, now := PhaseLimit, time.Now()
	if what == "authentication" {
		phase = PhaseAuth
	}
	if ref, ok := ctx.Value(timedRef{}).(content.Ref); ok && now.Sub(since) >= time.Millisecond/10 {
		s.add(ref, &span{phase, since, now})
	}
}

func (s *Stopwatch) start(ref content.Ref, phase Phase) (stop func()) {
	running := &span{phase: phase, begin: time.Now()}
	s.add(ref, running)
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		running.end = time.Now()
	}
}

func (s *Stopwatch) add(ref content.Ref, one *span) {
	s.mu.Lock()
	defer s.mu.Unlock()
	spans, _ := s.recent.Peek(ref)
	if len(spans) == maxSpans {
		spans = slices.Delete(spans, 0, 1)
	}
	s.recent.Add(ref, append(spans, one))
}

// Attribute divides the time between from and to among the phases that the fetches of some objects were in. The key 0 has the rest.
func (s *Stopwatch) Attribute(from, to time.Time, refs ...content.Ref) map[Phase]time.Duration {
	spans, edges := s.within(from, to, refs), []time.Time{from, to}
	for _, one := range spans {
		edges = append(edges, one.begin, one.end)
	}
	slices.SortFunc(edges, time.Time.Compare)
	took := map[Phase]time.Duration{}
	for i, end := range edges[1:] {
		innermost := Phase(0)
		for _, one := range spans {
			if !one.begin.After(edges[i]) && !one.end.Before(end) {
				innermost = max(innermost, one.phase)
			}
		}
		took[innermost] += end.Sub(edges[i])
	}
	return took
}

// within returns the spans of some objects, clipped to a period.
func (s *Stopwatch) within(from, to time.Time, refs []content.Ref) (clipped []span) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, ref := range refs {
		spans, _ := s.recent.Peek(ref)
		for _, recorded := range spans {
			one := *recorded
			one.begin = system.Later(one.begin, from)
			if one.end.IsZero() || one.end.After(to) {
				one.end = to
			}
			if one.begin.Before(one.end) {
				clipped = append(clipped, one)
			}
		}
	}
	return clipped
}
