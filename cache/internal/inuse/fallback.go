package inuse

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/catalog"
	"github.com/tidepool-oci/tidepool/cache/internal/fetch"
	"github.com/tidepool-oci/tidepool/cache/internal/policy"
	"github.com/tidepool-oci/tidepool/cache/internal/store"
)

// A tag may have moved to an image that the registry cannot supply now. Container runtimes then get the newest complete one, so that new
// nodes start. But a node that already runs the newer image must never be downgraded, and its request looks the same. So once any node
// was given a digest, only a client whose own pull of it has just failed gets an earlier one.

// Available returns the digest of a, or an earlier image of its tag if a is neither complete here nor supplied by the registry.
func (u *Tracker) Available(ctx context.Context, req Request, a store.Found) Digest {
	if !u.MayFallBack(req, a.Digest) {
		return a.Digest
	}
	record := u.records.Find(req.Ref)
	earlier := u.earlierThan(a.Digest, req, record)
	failure, _ := u.failures.Get(failureOf(req).Key())
	failed := failure.Current(u.now())
	earlier = slices.DeleteFunc(earlier, func(d Digest) bool { return u.client.Check(ctx, req.At(d)) != nil })
	clients := u.audienceFor(req, "") // a request for a tag does not reveal its platform
	stateOf := func(d Digest) state {
		if record == nil && d == u.pinOf(req).Digest { // the pin's platforms are a better guess than the site's
			return state{manifests: []Entry{{Digest: d}}}
		}
		return u.look(ctx, look{req.Ref.At(d), clients})
	}
	if !slices.ContainsFunc(earlier, func(d Digest) bool { return stateOf(d).isComplete() }) {
		return a.Digest
	}
	var lacking []Digest // of the images that are passed over
	for i, d := range slices.Insert(earlier, 0, a.Digest) {
		s := stateOf(d)
		hasFailed := slices.ContainsFunc(s.missing, func(e Entry) bool { return slices.Contains(failed, e.Digest) })
		isOnlyBuilt := record.IndexOf(d) >= 0 && !record.mayRun(d)
		mayRun := func() bool { return i > 0 && !isOnlyBuilt || req.Runtime && u.mayRun(ctx, req.Ref.At(d)) }
		// mayRun is asked again after the registry, because another request may have been given the digest in the meantime.
		if s.isComplete() || !hasFailed && mayRun() || u.isSupplied(ctx, req.At(d), clients, a.Stale() || hasFailed) || !hasFailed && mayRun() {
			if len(failed) > 0 && s.isComplete() && req.DryRun == 0 {
				_, _ = u.failures.Merge(failure.Without(lacking)) // the client has had its retry
			}
			return d
		}
		for _, part := range s.missing {
			lacking = append(lacking, part.Digest)
		}
	}
	return a.Digest
}

// MayFallBack reports whether Available could give a client something other than its tag's current digest. It changes nothing.
func (u *Tracker) MayFallBack(req Request, current Digest) bool {
	if !u.counts(req) || req.Asking {
		return false
	}
	record := u.records.Find(req.Ref)
	if req.Runtime && record.mayRun(current) && !u.hasFailed(req) {
		return false
	}
	// What another caller got says nothing about this one.
	return !u.policy.ByCaller(req.Ref.Registry) && len(u.earlierThan(current, req, record)) > 0
}

// hasFailed reports whether a client's pull from a repository has just failed.
func (u *Tracker) hasFailed(req Request) bool {
	if u.failures.Len() == 0 { // saves building the key
		return false
	}
	failure, _ := u.failures.Get(failureOf(req).Key())
	return len(failure.Current(u.now())) > 0
}

// earlierThan returns the digests that a client may get in place of a tag's current one, the newest first. No version that nodes may run
// is left out in between.
func (u *Tracker) earlierThan(current Digest, req Request, record *Record) (earlier []Digest) {
	pin := u.pinOf(req)
	isPinned := !pin.Digest.IsZero() && pin.Digest != current
	if !req.Runtime {
		if isPinned && req.Reads { // a HEAD may be a poller's
			earlier = append(earlier, pin.Digest)
		}
		return earlier
	}
	var versions []Version
	if record != nil {
		versions = record.Versions[record.IndexOf(current)+1:]
	}
	if len(versions) == 0 && !isPinned {
		return nil
	}
	rule := u.policy.Aging(req.Ref)
	now := u.now()
	for _, v := range versions {
		if isPinned && (v.Digest == pin.Digest || v.Named.Before(pin.AsOf)) {
			earlier, isPinned = append(earlier, pin.Digest), false
		}
		if rule.NoFallback || now.Sub(v.Used) > Period && !record.IsListed(now) || now.Sub(v.Named) > policy.MaxAge(rule) {
			return earlier
		}
		if !slices.Contains(earlier, v.Digest) {
			earlier = append(earlier, v.Digest)
		}
	}
	if isPinned {
		earlier = append(earlier, pin.Digest)
	}
	return earlier
}

// pinOf returns the pinned image of a tag, at whichever member; zero: there is none.
func (u *Tracker) pinOf(req Request) (pin catalog.Tag) {
	if own, ok := u.permissions.Tags.Pinned(req); ok && !u.permissions.Tags.IsPushed(req) {
		pin = own
	}
	if peers, ok := u.options.Peers.(pinFinder); ok && pin.Digest.IsZero() {
		pin.Digest, pin.AsOf = peers.PinnedAs(req.Ref)
	}
	return pin
}

// look is inspect for a client that waits. Nothing is known of an image that takes too long.
func (u *Tracker) look(ctx context.Context, at look) state {
	s, _, _ := u.looks.Do(ctx, at, fetch.BriefWait, func(ctx context.Context) (state, error) { return u.stateOf(ctx, at), nil })
	return s
}

// mayRun reports whether any member has given a digest to a node. One that does not reply may have.
func (u *Tracker) mayRun(ctx context.Context, image Ref) bool {
	found, complete := u.survey(ctx, Question{Parts: []Ref{image}, Handed: true})
	return found[0].Handed || !complete
}

const (
	// probeTimeout is how long a client waits for a registry that seems to work. On a slow link the probe takes several round trips,
	// and a node must not get an old image only because of that.
	probeTimeout = 10 * time.Second

	// How long the result of a probe counts.
	unfitFor, fitFor = 5 * time.Second, time.Minute
)

// isSupplied tries whether the registry supplies an image: it fetches the missing manifests, and a byte of a missing blob. isSuspect says
// that the registry has just failed.
func (u *Tracker) isSupplied(ctx context.Context, req Request, clients audience, isSuspect bool) bool {
	image, timeout := Request{Ref: req.Ref, Hops: req.Hops}, probeTimeout
	switch {
	case u.unfit.IsActive(image.Ref), req.DryRun == content.InOutage:
		return false
	case req.DryRun == content.AsLastSeen:
		return !u.permissions.Refusals.IsDown(req.Ref.Registry) && !u.wasUnfit.IsActive(image.Ref)
	case isSuspect:
		timeout = fetch.BriefWait
	case u.fit.IsActive(image.Ref):
		return true
	}
	if req.DryRun == content.Probing { // no client may join it, because it spends no pull
		ctx, cancel := context.WithTimeout(ctx, fetch.BriefWait)
		defer cancel()
		err := u.probe(ctx, image, clients, isSuspect)
		isOpen := errors.Is(err, content.ErrNotHeld) || ctx.Err() != nil
		return err == nil || isOpen && !u.permissions.Refusals.IsDown(req.Ref.Registry) && !u.wasUnfit.IsActive(image.Ref)
	}
	_, _, err := u.probes.Do(ctx, image.Ref, timeout, func(ctx context.Context) (none struct{}, err error) {
		err = u.probe(ctx, image, clients, isSuspect)
		if limit, ok := errors.AsType[*content.LimitedError](err); ok && limit.Personal { // other clients may be supplied
			return none, err
		}
		if err != nil {
			u.unfit.Begin(image.Ref, unfitFor)
			u.wasUnfit.Begin(image.Ref, FailureLasts)
			u.log.Warn("the registry cannot supply an image", zap.Stringer("image", image.Ref), zap.Error(err))
		} else {
			u.fit.Begin(image.Ref, fitFor)
			u.wasUnfit.Begin(image.Ref, 0)
		}
		return none, err
	})
	return err == nil
}

func (u *Tracker) probe(ctx context.Context, image Request, clients audience, isSuspect bool) error {
	for range maxNesting + 1 {
		missing := u.stateOf(ctx, look{image.Ref, clients}).missing
		if len(missing) == 0 {
			return nil
		}
		if !slices.ContainsFunc(missing, isDocument) {
			return u.probeBlobs(ctx, image, missing, isSuspect)
		}
		for _, part := range missing {
			if !isDocument(part) {
				continue
			}
			if _, err := u.client.Find(ctx, image.At(part.Digest)); err != nil {
				return err
			}
		}
	}
	return nil // the manifests arrive, though they cannot be stored
}

// probeBlobs requests a byte of the largest blob that has to come from the registry. A small one may come from another server than the
// layers, and one that a member supplies says nothing about the registry. After a failure all are tried, because the upstream may be a
// cache that has only some.
func (u *Tracker) probeBlobs(ctx context.Context, image Request, missing []Entry, isSuspect bool) error {
	content.SortBy(missing, func(a, b Entry) int { return cmp.Compare(b.Size, a.Size) })
	for _, blob := range missing {
		got, err := u.fetcher.Open(ctx, image.For(blob.in(image.Ref)).WithDirect(), content.Want{N: 1})
		if err != nil {
			return err
		}
		_, err = io.CopyN(io.Discard, got.Body, min(1, blob.Size)) // a CDN may send a header and nothing else
		_ = got.Body.Close()
		if err != nil {
			return err
		}
		if got.Via == "" && !isSuspect {
			break
		}
	}
	return nil
}

func failureOf(req Request) Failure {
	return Failure{Client: strings.TrimSpace(req.Client + " " + req.Node), Registry: req.Ref.Registry, Repo: req.Ref.Repo}
}

// Failed records that a runtime has not got a manifest or a blob.
func (u *Tracker) Failed(req Request) {
	mayFallBack := u.counts(req) && req.Runtime && req.Caller == ""
	if !mayFallBack || req.Ref.Kind > content.KindManifest || !u.records.Has(req.Ref) {
		return
	}
	part := req.Ref.Digest
	if req.Ref.Tag != "" {
		tag, _ := u.catalog.Tag(req)
		part = tag.Digest
	}
	was, known := u.failures.Get(failureOf(req).Key())
	if !known {
		was = failureOf(req)
	}
	if !part.IsZero() && (known || u.failures.Len() < maxFailures) {
		_, _ = u.failures.Merge(was.With(part, u.now().UTC())) // it has all that Check wants
	}
}

func (u *Tracker) forgetFailures() {
	for _, f := range u.failures.All() {
		u.failures.ForgetIf(f.Key(), func(f Failure) bool { return u.now().Sub(f.At) > FailureLasts })
	}
}
