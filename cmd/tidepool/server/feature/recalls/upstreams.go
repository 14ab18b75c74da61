package recalls

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

const (
	// pollEvery is shorter than the minute after which both ends close an idle connection. A TLS handshake costs far more than a poll.
	pollEvery = 55 * time.Second
	// renewHintEvery keeps the hint from expiring.
	renewHintEvery = 24 * time.Hour
	// pollTimeout is enough for a long first list on a slow link.
	pollTimeout = 5 * time.Minute
	// maxInherited limits what one upstream can make this server store.
	maxInherited = 50_000
	// tidepoolsHint begins the hints that say which endpoints of an upstream are tidepools. After a restart, a site that has all its images
	// may not send them a request for weeks.
	tidepoolsHint = "tidepools of "
)

// follower reads the recalls of the tidepools behind one upstream. Other registries are never asked.
type follower struct {
	*service
	registries *upstream.Registries
	upstream   string
	polls      map[string]poll // by the endpoint's origin
	hinted     time.Time       // when the hint was last written
}

type poll struct {
	known content.Digest // of the last list
	err   error
}

// followUpstreams starts a follower for each upstream as soon as it is known to be a tidepool.
func (s *service) followUpstreams(ctx context.Context, l *feature.Live) {
	var running sync.WaitGroup
	defer running.Wait()
	waiting := slices.Collect(maps.Keys(l.Config.Upstreams))
	follow := func(isTidepool func(name string) bool) {
		waiting = slices.DeleteFunc(waiting, func(name string) bool {
			if !isTidepool(name) {
				return false
			}
			f := &follower{service: s, registries: l.Registries, upstream: name, polls: map[string]poll{}}
			running.Go(func() { f.run(ctx) })
			return true
		})
	}
	follow(func(name string) bool { return s.Store.Hint(tidepoolsHint+name) != "" })
	for isLast := false; !isLast; {
		isLast = system.Sleep(ctx, pollEvery) != nil
		follow(func(name string) bool { return len(l.Registries.Tidepools(name)) > 0 })
	}
}

func (f *follower) run(ctx context.Context) {
	defer f.unreachable.Delete(f.upstream)
	for origins := f.origins(); ctx.Err() == nil; origins = f.origins() { // at a shutdown too, which leaves the hint
		f.pollAll(ctx, origins)
		_ = system.Sleep(ctx, pollEvery)
	}
}

// origins returns the endpoints that have answered as a tidepool, before a restart if none has since.
func (f *follower) origins() []string {
	key := tidepoolsHint + f.upstream
	origins := f.registries.Tidepools(f.upstream)
	if len(origins) == 0 {
		isRemoved := func(origin string) bool { return errors.Is(f.polls[origin].err, content.ErrUnsupported) }
		origins = slices.DeleteFunc(strings.Fields(f.Store.Hint(key)), isRemoved)
	}
	if text := strings.Join(origins, " "); text != f.Store.Hint(key) || time.Since(f.hinted) >= renewHintEvery {
		f.Store.LeaveHint(key, text)
		f.hinted = time.Now()
	}
	return origins
}

func (f *follower) pollAll(ctx context.Context, origins []string) {
	var failure error
	for _, origin := range origins {
		p := f.polls[origin]
		p.known, p.err = f.read(ctx, origin, p.known)
		f.polls[origin] = p
		failure = cmp.Or(failure, p.err)
	}
	if failure == nil {
		f.unreachable.Delete(f.upstream)
	} else if _, wasKnown := f.unreachable.Swap(f.upstream, failure); !wasKnown && ctx.Err() == nil {
		f.Log.Info("cannot read an upstream's recalls; those already known still apply", zap.String("upstream", f.upstream), zap.Error(failure))
	}
}

// read merges an endpoint's list, and returns its digest. Only a record can lift a recall, so a list that lacks one changes nothing.
func (f *follower) read(ctx context.Context, origin string, known content.Digest) (content.Digest, error) {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	body, err := f.registries.Recalls(ctx, f.upstream, origin, known)
	if errors.Is(err, content.ErrUnchanged) {
		return known, nil
	}
	var doc feed
	if err == nil {
		err = json.Unmarshal(body, &doc)
	}
	if err == nil {
		err = f.merge(doc.Recalls)
	}
	if err != nil {
		return known, err
	}
	return content.Sum(body), nil
}

func (f *follower) merge(offered []cache.UpstreamRecall) error {
	count := len(slices.DeleteFunc(f.inherited.All(), func(x cache.UpstreamRecall) bool { return x.Upstream != f.upstream }))
	var taken []cache.UpstreamRecall
	var records []cache.Recall
	for _, x := range offered {
		x.Upstream = cmp.Or(x.Upstream, f.upstream)
		if x.Upstream != f.upstream || x.Check() != nil {
			continue
		}
		if _, isKnown := f.inherited.Get(x.Key()); !isKnown {
			count++
		}
		x.Recall.Reason = content.OneLine(feature.Shorten(x.Recall.Reason))
		names := namesOf(x.Recall)
		for i, name := range names {
			names[i] = content.OneLine(feature.Shorten(name))
		}
		x.Recall = withNames(x.Recall, names)
		taken = append(taken, x)
		records = append(records, x.Recall)
	}
	if count > maxInherited {
		return fmt.Errorf("it has sent more than %d recalls", maxInherited)
	}
	if len(taken) == 0 {
		return nil
	}
	for i, r := range f.Store.WithParts(records) { // the upstream may have evicted an image that this site has
		taken[i].Recall = r
	}
	_, err := f.inherited.Add(taken...)
	return err
}

// undoInherited lifts the recalls of a digest by upstreams that cannot be asked, and reports whether there were any. Otherwise a site whose
// central cache is gone could never serve the image again. The error says that an upstream that responds has recalled it.
func (s *service) undoInherited(digest string, isDryRun bool) (found bool, err error) {
	for _, x := range s.inherited.All() {
		if x.Recall.Undone || x.Recall.Digest != digest {
			continue
		}
		_, isUnreachable := s.unreachable.Load(x.Upstream)
		if !isUnreachable && s.Store.Hint(tidepoolsHint+x.Upstream) != "" {
			return false, fmt.Errorf("the tidepool behind %s has recalled it: undo the recall there", x.Upstream)
		}
		found = true
		x.Recall.Undone = true // at the same time, so that the upstream can recall it again
		if !isDryRun {
			_, err = s.inherited.Add(x)
		}
	}
	return found, err
}

// unknown says whose latest recalls this server may lack.
func (s *service) unknown() (reasons []string) {
	if s.list.IsUnread() {
		reasons = append(reasons, "the bucket has not responded since the start")
	}
	for name, err := range s.unreachable.Range {
		reasons = append(reasons, fmt.Sprintf("%s: %v", name, err))
	}
	for name := range s.undiscovered.Range {
		reasons = append(reasons, fmt.Sprintf("%s has not responded since the upgrade, and may be a tidepool", name))
	}
	slices.Sort(reasons)
	return reasons
}
