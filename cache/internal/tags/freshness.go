package tags

import (
	"time"

	"github.com/tidepool-oci/tidepool/cache/internal/policy"
)

// freshness says how the record of a tag may be used.
type freshness uint8

const (
	unusable             freshness = iota // there is no record, or none that may be served
	staleIfError                          // served only if the source cannot be asked
	staleWhileRevalidate                  // served, while the source is asked in the background
	fresh                                 // served without asking the source
)

// Usable reports whether the record of a tag that was confirmed at a time may be served without its registry.
func (t *Tags) Usable(req Request, confirmed time.Time) bool {
	return t.freshnessOf(req, confirmed) != unusable
}

// IsFresh reports whether a tag or a list is known and within its TTL.
func (t *Tags) IsFresh(req Request) bool {
	known := t.records.Known(req)
	return known.Exists() && t.freshnessOf(req, known.AsOf) == fresh
}

// freshnessOf judges a record that was confirmed at a time, by its permissions and then by its age.
func (t *Tags) freshnessOf(req Request, confirmed time.Time) freshness {
	rule := t.policy.Aging(req.Ref)
	age := t.policy.Now().Sub(confirmed)
	invalid := t.invalidations.of(req.Ref)
	_, isPinned := t.records.Pinned(req)
	isPurged := !invalid.purged.IsZero() && !confirmed.After(invalid.purged)
	isChanged := confirmed.Before(invalid.changed)
	needsBucket := req.Asking && t.policy.InBucket(req.Ref.Registry) // a command may delete the only copy of an image based on the result
	switch {
	case (isPurged || needsBucket) && !isPinned:
		return unusable
	case !t.permissions.MayUseTag(req, confirmed, isPinned):
		if age-rule.Fresh < rule.Stale && t.permissions.MayServeTagIfDown(req, confirmed) {
			return staleIfError
		}
		return unusable
	}
	state := freshnessByAge(rule, age, isChanged)
	if isPinned || state == fresh && !isChanged {
		return state
	}
	if !t.permissions.Refusals.WithinLimits(req.Ref, confirmed) {
		return unusable // the registry has refused it since
	}
	return state
}

// freshnessByAge applies a rule. isChanged says that another member has seen the tag move.
func freshnessByAge(rule policy.Aging, age time.Duration, isChanged bool) freshness {
	staleFor := age - rule.Fresh
	switch {
	case age < 0: // the clock was set back, which must not keep the record fresh for longer
		return staleIfError
	case isChanged && staleFor < rule.Stale:
		return staleIfError
	case staleFor < 0:
		return fresh
	case staleFor < rule.Grace:
		return staleWhileRevalidate
	case staleFor < rule.Stale:
		return staleIfError
	}
	return unusable
}
