package admit

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/admission"
	"github.com/tidepool-oci/tidepool/cache/internal/bounded"
	"github.com/tidepool-oci/tidepool/cache/internal/fetch"
	"github.com/tidepool-oci/tidepool/cache/internal/recall"
	"github.com/tidepool-oci/tidepool/cache/waiting"
)

// Helm, Flux and Argo CD resolve a version range from the tag list, and fail if the highest match is denied. So their lists omit such tags.
//
// Nobody pulls an omitted tag, and a tag's quarantine begins only when its digest is first seen. A listing therefore looks up a few of the
// newest ones. That also shows when an omitted tag has moved to an image that is not recalled.

const (
	// Each round of lookups resolves up to lookupsPerRound of a repository's newestOmitted tags.
	lookupsPerRound, newestOmitted = 5, 10
	roundPause                     = time.Minute
	// lookupCountsFor is how long an omitted tag is not looked up again.
	lookupCountsFor = time.Hour
)

// lookups has what listings have found out about tags. It is separate from their records, which move only together with their manifests.
type lookups struct {
	rounds waiting.Group[Ref, struct{}]
	paused bounded.Cooldowns[lookupRound]
	byTag  simplelru.LRUCache[Ref, lookup]
}

// lookupRound identifies the rounds that roundPause separates. A new recall does not wait for that.
type lookupRound struct {
	repo    Ref
	recalls uint64
}

type lookup struct {
	digest Digest // zero: the lookup has failed
	at     time.Time
}

func newLookups() *lookups {
	return &lookups{paused: bounded.NewCooldowns[lookupRound](bounded.DefaultSize), byTag: bounded.NewLRU[Ref, lookup](bounded.DefaultSize)}
}

// listing judges the tags of one repository.
type listing struct {
	*Controller
	repo    Ref
	rule    *AdmitRule  // nil: no tag is denied for its age
	recalls *recall.Set // optional
}

// AllowedTags returns some tags of req's repository without those that a client would be denied for a recall or for their age.
func (c *Controller) AllowedTags(ctx context.Context, req Request, tags []string) []string {
	l := listing{Controller: c, repo: req.Ref.Repository(), recalls: c.Recalls.List.Current.Load()}
	if rule := c.RuleOf(l.repo); rule != nil && rule.Age > 0 && !rule.DryRun {
		l.rule = rule
	}
	if l.rule == nil && l.recalls == nil || req.Exempt {
		return tags
	}
	allowed, omitted := l.split(tags)
	if l.lookUpNewest(ctx, req, allowed, omitted) {
		allowed, _ = l.split(tags)
	}
	return allowed
}

func (l listing) split(tags []string) (allowed, omitted []string) {
	for _, tag := range tags {
		if l.isDenied(l.repo.Tagged(tag)) {
			omitted = append(omitted, tag)
		} else {
			allowed = append(allowed, tag)
		}
	}
	return allowed, omitted
}

func (l listing) isDenied(tag Ref) bool {
	if _, isAttached := content.AttachedTo(tag.Tag); isAttached {
		return false
	}
	named := l.lastNamed(tag)
	if l.rule == nil && !l.mayBeRecalled(named) {
		return false
	}
	_, d := l.estimate(tag, l.rule, l.recalls, named, anyImage)
	return d.Obstacle == admission.Recalled || d.Obstacle == admission.TooNew
}

// lastNamed returns the digest that a pull of a tag would start from, as far as this member knows; zero: it does not.
func (l listing) lastNamed(tag Ref) Digest {
	if pushed, ok := l.pins.Tag(tag); ok {
		return pushed.Digest
	}
	req := Request{Ref: tag}
	record := l.permissions.Tags.Known(req)
	if last, ok := l.lookups.byTag.Peek(tag); ok && !last.digest.IsZero() && !last.at.Before(record.AsOf) && !l.tags.IsFresh(req) {
		return last.digest
	}
	return cmp.Or(record.Digest, l.admissions.history.Newest(tag))
}

// mayBeRecalled spares a list from reading the manifest of each tag.
func (l listing) mayBeRecalled(image Digest) bool {
	isRefused := func(d Digest) bool { return l.recalls.For(l.repo.Registry).Refused(d) != nil }
	return !image.IsZero() && (isRefused(image) || slices.ContainsFunc(l.catalog.Children(image), isRefused))
}

// lookUpNewest resolves a few tags, and reports whether it has. It waits only briefly for the registry.
func (l listing) lookUpNewest(ctx context.Context, req Request, allowed, omitted []string) bool {
	registry, round := l.repo.Registry, lookupRound{repo: l.repo}
	if l.recalls != nil {
		round.recalls = l.recalls.ID
	}
	if l.policy.Hosted(registry) || l.policy.Offline(registry) || l.policy.Scarcity(registry) >= content.Scarce || l.lookups.paused.IsActive(round) {
		return false
	}
	due := slices.DeleteFunc(newestOf(omitted, newestOmitted), l.wasLookedUp)
	if l.hasRecalls() { // an image may have been recalled before this member has seen its tag
		isKnown := func(tag string) bool { return !l.lastNamed(l.repo.Tagged(tag)).IsZero() || l.wasLookedUp(tag) }
		due = append(due, slices.DeleteFunc(newestOf(allowed, lookupsPerRound), isKnown)...)
	}
	if len(due) == 0 {
		return false
	}
	_, _, _ = l.lookups.rounds.Do(ctx, l.repo, fetch.BriefWait, func(ctx context.Context) (none struct{}, _ error) {
		var running sync.WaitGroup
		for _, tag := range newestOf(due, lookupsPerRound) {
			running.Go(func() { l.lookUp(ctx, req.About(l.repo.Tagged(tag))) })
		}
		running.Wait()
		l.lookups.paused.Begin(round, roundPause)
		return none, nil
	})
	return true
}

func (l listing) wasLookedUp(tag string) bool {
	last, ok := l.lookups.byTag.Peek(l.repo.Tagged(tag))
	return ok && l.policy.Now().Sub(last.at).Abs() < lookupCountsFor
}

// hasRecalls reports whether an image was recalled under the name of this repository.
func (l listing) hasRecalls() bool {
	prefix := l.repo.Registry + "/" + l.repo.Repo + "@"
	return l.recalls != nil && slices.ContainsFunc(l.Recalls.List.All(), func(r Recall) bool {
		return !r.Undone && strings.HasPrefix(r.Image, prefix)
	})
}

// lookUp resolves a tag as a dry run, so that neither this member nor the tag's owner spends a pull or reports the image to a scanner.
func (l listing) lookUp(ctx context.Context, req Request) {
	client := content.RequesterOf(ctx)
	client.Purpose = content.ToInspect
	req.DryRun = content.Probing
	got, err := l.tags.Latest(content.WithRequester(ctx, &client), req.WithUrgency(content.Revalidation))
	if content.IsUnreachable(err) || got.Stale() {
		return
	}
	now := l.policy.Now()
	l.lookups.byTag.Add(req.Ref, lookup{got.Digest, now})
	isFromRegistry := err == nil && got.Reason == nil // otherwise the owner has chosen it, and knows the tag's history
	if l.rule != nil && isFromRegistry {
		l.admissions.history.NameListed(req.Ref, got.Digest, now)
	}
}

// newestOf returns the n tags that look like the highest versions. Others, such as latest, come after all versions.
func newestOf(tags []string, n int) []string {
	rank := func(tag string) (isVersion int, version string) {
		version = strings.TrimPrefix(tag, "v")
		if version != "" && version[0] >= '0' && version[0] <= '9' {
			isVersion = 1
		}
		return isVersion, version
	}
	sorted := slices.SortedFunc(slices.Values(tags), func(a, b string) int {
		isA, versionA := rank(a)
		isB, versionB := rank(b)
		return cmp.Or(cmp.Compare(isB, isA), content.CompareTags(versionB, versionA))
	})
	return sorted[:min(n, len(sorted))]
}
