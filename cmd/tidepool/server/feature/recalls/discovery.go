package recalls

import (
	"context"
	"errors"
	"maps"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/retry"
	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
)

// An upstream shows that it is a tidepool by its responses, and a hint remembers that. A data directory of an earlier version has images
// without such hints, and a site that serves only cached digests would never make the request that tells. So it makes one.

// discoveredHint says that this data directory has a hint for each tidepool whose images it stores.
const discoveredHint = "tidepools discovered"

// maxInspected is how many of the most recently used objects are searched for one of each upstream.
const maxInspected = 50_000

var errNotRead = errors.New("its recalls have not been read yet")

var whileUndiscovered = retry.Backoff{First: pollEvery, Longest: time.Hour}

// discoverUpstreams sends a HEAD request to each upstream that has supplied stored content, until all have responded or ctx ends.
func (s *service) discoverUpstreams(ctx context.Context, l *feature.Live) {
	if s.Store.Hint(discoveredHint) != "" {
		return
	}
	started := time.Now()
	for !s.Store.Stats().Scanned {
		if system.Sleep(ctx, 50*time.Millisecond) != nil {
			return
		}
	}
	defer s.undiscovered.Clear()
	samples := s.samples(l, started)
	for range whileUndiscovered.Tries(ctx) {
		maps.DeleteFunc(samples, func(name string, ref content.Ref) bool { return s.discover(ctx, l, name, ref) })
		if len(samples) == 0 {
			s.Store.LeaveHint(discoveredHint, "yes")
			return
		}
	}
}

// samples returns a stored object of each upstream that may be a tidepool without a hint. Objects that were fetched since the start, while
// the scan was running, do not count: their upstream has just responded.
func (s *service) samples(l *feature.Live, started time.Time) map[string]content.Ref {
	samples := map[string]content.Ref{}
	objects, _ := s.Store.Inventory(0, maxInspected)
	for _, x := range objects {
		isNew := !x.Confirmed.Before(started) && !x.Confirmed.After(time.Now())
		if !isNew {
			samples[x.Ref.Registry] = x.Ref
		}
	}
	maps.DeleteFunc(samples, func(name string, _ content.Ref) bool {
		_, isConfigured := l.Config.Upstreams[name]
		sendsNoRecalls := !isConfigured || l.Hosted(name) || l.Upstream(name).Callers > 0
		return sendsNoRecalls || s.Store.Hint(tidepoolsHint+name) != ""
	})
	return samples
}

// discover reports whether it is known now what an upstream is. If it is a tidepool, followUpstreams reads its recalls within a minute.
func (s *service) discover(ctx context.Context, l *feature.Live, name string, sample content.Ref) (isKnown bool) {
	if l.Registries.IsOffline(name) {
		s.undiscovered.Delete(name)
		return false
	}
	s.undiscovered.Store(name, true)
	a, err := l.Registries.Resolve(content.WithUrgency(ctx, content.Warming), sample, content.Whole)
	if a.Body != nil {
		_ = a.Body.Close()
	}
	if err != nil && !content.IsAbsent(err) {
		return false
	}
	if origins := l.Registries.Tidepools(name); len(origins) > 0 {
		s.unreachable.LoadOrStore(name, errNotRead)
		s.Store.LeaveHint(tidepoolsHint+name, strings.Join(origins, " "))
	}
	s.undiscovered.Delete(name)
	return true
}
