package inuse

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/system"
)

// While a registry denies everything, private content is served for a day after its last confirmation. Registries grant access by
// repository, so one HEAD request covers all images in it. Only important images are confirmed individually as well, which reveals their
// deletion and spares their clients the wait for a permission.

const (
	confirmRepoEvery  = 8 * time.Hour  // more than half of the day is left when an outage begins
	confirmImageEvery = 15 * time.Hour // with every second confirmation of the repository
	confirmPause      = time.Second    // between two requests to a registry
)

// LastConfirmation returns when the registry last confirmed any image of a repository.
func (u *Tracker) LastConfirmation(repo Ref) Confirmation {
	if u == nil {
		return Confirmation{}
	}
	return u.records.lastConfirmation(repo)
}

// needsConfirmation reports whether this member has to ask the registry whether it still grants a repository.
func (u *Tracker) needsConfirmation(repo Ref) bool {
	switch {
	case content.IsHuggingFace(repo.Registry) || !u.owns(repo): // Hugging Face serves no manifest by digest
		return false
	case !u.policy.Private(repo.Registry):
		return u.permissions.Refusals.IsRefused(repo) && u.options.Complete()
	}
	return u.permissions.Refusals.IsRefused(repo) || u.now().Sub(u.records.lastConfirmation(repo).At).Abs() >= confirmRepoEvery
}

// dueConfirmations returns the images of the repositories that are due, the most important first.
func (u *Tracker) dueConfirmations() (due []*Record, wait time.Duration) {
	needs := map[Ref]bool{}
	for _, x := range u.plan().records {
		repo := x.Ref().Repository()
		if _, known := needs[repo]; !known {
			needs[repo] = u.needsConfirmation(repo)
		}
		isPrivate := u.policy.ByCaller(x.Registry) && x.Stored.Complete.IsZero() // only anonymous access can be confirmed
		if needs[repo] && !isPrivate && !u.isEvicted(x) {
			due = append(due, x)
		}
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	maps.DeleteFunc(u.unconfirmed, func(repo Ref, _ backoff) bool { return !needs[repo] })
	wait = confirmRepoEvery
	due = slices.DeleteFunc(due, func(x *Record) bool {
		left := time.Until(u.unconfirmed[x.Ref().Repository()].next)
		if left > 0 {
			wait = min(wait, left)
		}
		return left > 0
	})
	return due, wait
}

// confirmAll confirms the repositories of some images at one registry.
func (u *Tracker) confirmAll(ctx context.Context, images []*Record) {
	var repos []Ref
	byRepo := map[Ref][]*Record{}
	for _, x := range images {
		repo := x.Ref().Repository()
		if byRepo[repo] == nil {
			repos = append(repos, repo)
		}
		byRepo[repo] = append(byRepo[repo], u.records.Find(x.Ref()))
	}
	began := time.Now()
	var err error
	for _, repo := range repos {
		if !content.IsUnreachable(err) && u.needsConfirmation(repo) { // one failure speaks for the rest of the registry
			if time.Since(began) > maxShift {
				return
			}
			if err = u.confirm(ctx, repo, u.withoutTwins(u.owned(byRepo[repo]))); err != nil {
				u.log.Debug("cannot confirm a repository", zap.Stringer("repository", repo), zap.Error(err))
			}
		}
		longest := lastRetry
		if content.IsAbsent(err) && !slices.ContainsFunc(byRepo[repo], func(x *Record) bool { return x != nil && u.IsImportant(x.Ref()) }) {
			longest = 24 * time.Hour
		}
		u.mu.Lock()
		b := u.unconfirmed[repo]
		b.fail(firstRetry, longest) // dueConfirmations drops this after a success
		u.unconfirmed[repo] = b
		u.mu.Unlock()
	}
}

// confirm asks for the first of a repository's images that still exists, and for the important ones that are due.
func (u *Tracker) confirm(ctx context.Context, repo Ref, images []*Record) (err error) {
	var result Confirmation
	began := time.Now()
	for _, x := range images {
		isDue := x.class(u.now()).isImportant() && u.now().Sub(x.Confirmed.At).Abs() >= confirmImageEvery
		if !result.At.IsZero() && !isDue {
			continue
		}
		at := u.now().UTC()
		err = u.confirmVersions(ctx, x)
		if errors.Is(err, content.ErrNotFound) {
			u.retire(x)
			u.Recheck(x.Ref())
			if x.class(u.now()) == ordinary && time.Since(began) > maxShift {
				return nil // other repositories are waiting, and the retry skips the images that were retired
			}
			continue
		}
		if err != nil || !u.policy.Private(repo.Registry) {
			return err
		}
		if result.At.IsZero() {
			result.Public = u.policy.ByCaller(repo.Registry) || u.isPublic(ctx, x.Ref().At(x.Newest().Digest))
		}
		result.At = at
		u.amend(x, func(next *Record) { next.Confirmed = result })
	}
	return err
}

// confirmVersions asks for the newest version of an image, and for the complete one that is its fallback.
func (u *Tracker) confirmVersions(ctx context.Context, x *Record) error {
	newest := background(x.Ref().At(x.Newest().Digest))
	if earlier := x.Stored.Complete; !earlier.IsZero() && earlier != newest.Ref.Digest {
		if err := u.head(ctx, newest.At(earlier)); err != nil && !errors.Is(err, content.ErrNotFound) { // a 404 has ended its permission
			return err
		}
	}
	return u.head(ctx, newest)
}

// isPublic finds out whether the registry serves an image without credentials.
func (u *Tracker) isPublic(ctx context.Context, image Ref) bool {
	req := background(image)
	req.Anonymous = true
	err := u.head(ctx, req)
	return err == nil || content.IsUnreachable(err) && u.records.lastConfirmation(image).Public
}

func (u *Tracker) head(ctx context.Context, req Request) error {
	if err := system.Sleep(ctx, confirmPause); err != nil {
		return err
	}
	got, err := u.fetcher.Resolve(ctx, req.WithDirect(), content.Whole)
	if err == nil && got.Body != nil {
		_ = got.Body.Close() // it is not needed
	}
	if err == nil && (got.Via != "" || got.Stale) {
		err = fmt.Errorf("%s: the response came from a cache rather than the registry: %w", req.Ref, content.ErrUnavailable)
	}
	return err
}

// renew extends this member's permissions for the parts of an image that its owner has had confirmed.
func (u *Tracker) renew(x *Record) {
	if x == nil || u.policy.ByCaller(x.Registry) {
		return
	}
	if at := x.Confirmed.At; !at.IsZero() && !at.After(u.now().Add(time.Minute)) {
		u.permissions.Access.Renew(x.Ref(), x.Stored.Parts, at)
	}
}
