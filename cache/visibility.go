package cache

import (
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/permission"
	"github.com/tidepool-oci/tidepool/cache/internal/policy"
)

// This file is the cache's side of telling public content from private.

// Visibility is the type of Options.Visibility.
type Visibility = policy.Visibility

// OriginOf returns the origin of what Open or Stat has just found.
func (c *Cache) OriginOf(ref Ref, found Found) content.Origin {
	return c.permissions.OriginOf(ref, found)
}

// LastCopySent reports whether local content has come from its registry rather than from a push, and when if that is known.
func (c *Cache) LastCopySent(ref Ref) (at time.Time, isLastCopy bool) {
	return c.permissions.LastCopySent(ref)
}

// ConfirmPublic records that the registry has just served content to an anonymous request.
func (c *Cache) ConfirmPublic(ref Ref, size int64) { c.permissions.ConfirmPublic(ref, size) }

// IsPartOfPublic reports whether a public manifest of the same repository refers to some content.
func (c *Cache) IsPartOfPublic(ref Ref) bool { return c.permissions.IsPartOfPublic(ref) }

// Verdict returns content.Answer.Verdict for a response to another member.
func (c *Cache) Verdict(repo Ref) string { return c.policy.Visibility().Verdict(repo) }

// Controls returns manifests that the registry of ref has served, from several repositories.
func (c *Cache) Controls(ref Ref) []Ref { return c.fetcher.Evidence.Controls(ref) }

// HasPushes reports whether any member is known to have something that was pushed or imported to a repository.
func (c *Cache) HasPushes(repo Ref) bool {
	return c.hosted.HasPushes(repo) || c.hasPushesElsewhere(repo)
}

// UnprovenManifest is a manifest that only the credentials are known to have got.
type UnprovenManifest struct {
	Ref  Ref
	Size int64
}

// UnprovenManifests returns those of a repository that are stored, the most recently confirmed first.
func (c *Cache) UnprovenManifests(repo Ref) (all []UnprovenManifest) {
	publicity := c.policy.Publicity(repo)
	var unproven []permission.Confirmation
	c.permissions.Access.EachManifest(repo, func(x permission.Confirmation) bool {
		if x.Caller == "" && !publicity.At(x.At) {
			unproven = append(unproven, x)
		}
		return true
	})
	slices.SortFunc(unproven, func(a, b permission.Confirmation) int { return b.At.Compare(a.At) })
	for _, x := range unproven {
		if c.store.Holds(x.Ref.Digest) {
			size, _ := c.permissions.Access.ProvenSize(repo.Registry, x.Ref.Digest)
			all = append(all, UnprovenManifest{x.Ref, size})
		}
	}
	return all
}

// StoredRepositories returns the repositories of a registry that have content here. The value says that all of it was confirmed after
// the registry's credentials were last removed, if it ever had any.
func (c *Cache) StoredRepositories(registry string) map[Ref]bool {
	removed := c.policy.RemovedAt(registry)
	repos := map[Ref]bool{}
	note := func(ref Ref, isLater bool) {
		wasLater, isKnown := repos[ref.Repository()]
		repos[ref.Repository()] = isLater && (wasLater || !isKnown)
	}
	c.permissions.Access.Each(Ref{Registry: registry}, func(x permission.Confirmation) bool {
		note(x.Ref, x.Caller == "" && x.At.After(removed))
		return true
	})
	for _, x := range c.VanishedList().All() { // a denial has deleted their confirmations
		if x.Registry == registry {
			note(Ref{Registry: x.Registry, Repo: x.Repo}, x.Confirmed.After(removed))
		}
	}
	for _, pin := range c.hosted.Except(IsPushOwner) {
		if pin.Ref.Registry == registry {
			note(pin.Ref, pin.At.After(removed))
		}
	}
	return repos
}
