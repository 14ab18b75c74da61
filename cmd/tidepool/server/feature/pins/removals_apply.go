package pins

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
)

const neededPath = "/removals/needed" // digests → those that a stored manifest contains

// applyRemovals carries out the records that this member has not handled, until ctx ends.
func (s *service) applyRemovals(ctx context.Context) {
	r := s.removals
	system.Follow(ctx, r.records.Changed, func() {
		records, version := r.records.Since(r.applied.Load())
		records = slices.DeleteFunc(records, func(x removal) bool {
			_, isHandled := r.handled.Get(x.ID)
			return isHandled
		})
		times := r.timesOf(ctx, records)
		if s.apply(ctx, records, times) != nil {
			return // ctx has ended
		}
		for _, x := range records {
			_, _ = r.handled.Merge(handled{Of: x.ID, At: times[x.ID]}) // it has a name and a time
		}
		r.applied.Store(version.Change)
		// A crash must not undo a purge that counts as handled. After a failure, the next start repeats it.
		if s.Store.SaveMetadata() {
			if err := errors.Join(r.records.Save(), r.handled.Save()); err != nil {
				s.log.Warn("cannot save the records of purges and unpins", zap.Error(err))
			}
		}
	})
}

// apply carries out records, each up to its time. It fails only if ctx ends.
func (s *service) apply(ctx context.Context, records []removal, times map[string]time.Time) error {
	var scopes []cache.PurgeScope
	var gone []cache.Gone
	var latest time.Time
	for _, x := range records {
		at := times[x.ID]
		for _, u := range x.Unpinned {
			s.applyUnpin(ctx, x.From, u)
		}
		for _, scope := range x.Purged {
			scopes = append(scopes, cache.PurgeScope{Ref: scope, UpTo: at})
		}
		for _, o := range x.Dropped {
			gone = append(gone, o.gone(at))
		}
		if len(x.Purged)+len(x.Dropped) > 0 {
			latest = system.Later(latest, at)
		}
	}
	if latest.IsZero() {
		return ctx.Err()
	}
	// Copies that were under way arrive meanwhile, and further records collect.
	if err := system.Sleep(ctx, min(dropEvery, dropEvery-s.Now().Sub(latest))); err != nil {
		return err
	}
	if len(scopes) > 0 {
		s.applyPurges(ctx, scopes)
	}
	_, err := s.Store.Drop(ctx, gone...)
	return errors.Join(err, ctx.Err())
}

// applyPurges runs the same plan as a command, so it spares what is pinned here or serves as a stand-in. If this member owned the repository
// before it went away, no other may know the layers of the images, so it has all members drop those.
func (s *service) applyPurges(ctx context.Context, scopes []cache.PurgeScope) {
	planned, _ := s.Store.PurgeAll(ctx, scopes, true) // the real run has the same errors
	parts := make([][]content.Digest, len(scopes))
	for i, p := range planned {
		parts[i] = s.withContents(p.Digests)
	}
	purged, err := s.Store.PurgeAll(ctx, scopes, false)
	for _, p := range purged {
		err = errors.Join(err, p.Refusal)
	}
	if ctx.Err() != nil {
		return
	}
	if err != nil {
		s.log.Warn("another member has purged an image that is needed here; keeping it", zap.Error(err))
	}
	needed, isKnown := s.neededAnywhere(ctx, slices.Concat(parts...))
	if !isKnown {
		return
	}
	byTime := map[time.Time][]dropOrder{}
	for i, scope := range scopes {
		unneeded := slices.DeleteFunc(parts[i], func(d content.Digest) bool { return needed[d] })
		byTime[scope.UpTo] = append(byTime[scope.UpTo], dropOrder{Repo: scope.Ref.Repository(), Digests: unneeded})
	}
	for upTo, orders := range byTime {
		for _, x := range packDrops(orders, upTo) {
			s.removals.order(x)
		}
	}
}

// withContents returns the manifests among some digests, each followed by all that it contains.
func (s *service) withContents(digests []content.Digest) (all []content.Digest) {
	seen := map[content.Digest]bool{}
	for _, d := range digests {
		contents := s.Store.ContentsOf(d)
		if len(contents) == 0 {
			continue
		}
		for _, part := range append([]content.Digest{d}, contents...) {
			if !seen[part] {
				seen[part] = true
				all = append(all, part)
			}
		}
	}
	return all
}

// neededAnywhere returns those parts of purged images that other images contain, such as one that was pulled while this member was away.
// That is not known if a current member does not respond.
func (s *service) neededAnywhere(ctx context.Context, parts []content.Digest) (needed map[content.Digest]bool, isKnown bool) {
	if len(parts) == 0 {
		return nil, true
	}
	isPart := map[content.Digest]bool{}
	for _, d := range parts {
		isPart[d] = true
	}
	needed = map[content.Digest]bool{}
	keep := func(digests []content.Digest) {
		for _, d := range slices.Concat(digests, s.withContents(digests)) {
			needed[d] = true
		}
	}
	keep(slices.DeleteFunc(slices.Collect(maps.Keys(isPart)), func(d content.Digest) bool { return !s.Store.IsNeeded(d, isPart) }))
	answers, silent := shared.AskAll[[]content.Digest](ctx, s.Cluster, s.timeoutFor(len(isPart)), neededPath, slices.Collect(maps.Keys(isPart)))
	for _, digests := range answers {
		keep(digests)
	}
	return needed, !slices.ContainsFunc(silent, s.Cluster.IsThere)
}

func (s *service) answerNeeded(_ context.Context, digests []content.Digest) ([]content.Digest, error) {
	return slices.DeleteFunc(digests, func(d content.Digest) bool { return !s.Store.IsNeeded(d, nil) }), nil
}
