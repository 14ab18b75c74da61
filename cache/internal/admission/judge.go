package admission

import (
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// Verdict is whether clients get a digest that they request without a tag.
type Verdict uint8

// The verdicts.
const (
	Refused Verdict = iota
	Unknown         // they do, because no tag has it, and nothing in its repository is known for long enough
	Allowed
)

// judge is History.Judge.
func (r *repository) judge(image content.Ref, rule Rule, now time.Time) (v Verdict, allowedFrom time.Time) {
	if r.isAdmitted(image, image.Digest) {
		return Allowed, time.Time{}
	}
	if r.isRejected(image, image.Digest) {
		return Refused, time.Time{}
	}
	since, isKnown := r.knownSince(image.Digest)
	if !isKnown {
		since = now
	}
	if rule.Age != Forever {
		allowedFrom = since.Add(rule.Age)
	}
	isOldEnough := isKnown && rule.Age != Forever && !now.Before(allowedFrom)
	switch {
	case isOldEnough:
		return Allowed, allowedFrom
	case rule.Refuse:
		return Refused, allowedFrom
	case r.wasServedByTag(image, rule, now):
		return Allowed, allowedFrom
	case !r.wasTagged(image.Digest) && r.hasNothingOldEnough(rule, now):
		return Unknown, allowedFrom
	}
	return Refused, allowedFrom
}

// wasServedByTag reports whether a tag has resolved to an image that is still in quarantine, because it had no earlier image that could be
// served. Clients then request that digest, for example to start the same image on another node.
func (r *repository) wasServedByTag(image content.Ref, rule Rule, now time.Time) bool {
	if e := r.entries[keyOf(image)]; e != nil && e.isFallback {
		return true
	}
	return slices.ContainsFunc(r.byDigest[image.Digest.Short()], func(e *entry) bool {
		if e.tag == "" {
			return false
		}
		isRefused := now.Before(r.newTagRefusedUntil(image.Repository().Tagged(e.tag), rule, now))
		return !isRefused && r.hadNoEarlierCandidate(e.periods, image)
	})
}

// hadNoEarlierCandidate reports whether a tag pointed to an image before it had a settled or admitted one to serve instead.
func (r *repository) hadNoEarlierCandidate(periods timeline, image content.Ref) bool {
	for i, p := range periods {
		switch {
		case periods.wasReverted(i), r.isRejected(image, p.Digest):
		case p.Digest == image.Digest:
			return true
		case p.settled() || r.isAdmitted(image, p.Digest):
			return false
		}
	}
	return false
}

func (r *repository) wasTagged(d content.Digest) bool {
	return slices.ContainsFunc(r.byDigest[d.Short()], func(e *entry) bool { return e.tag != "" })
}

func (r *repository) hasNothingOldEnough(rule Rule, now time.Time) bool {
	return rule.Age == Forever || len(r.byDigest) == 0 || now.Before(r.firstSeen.Add(rule.Age))
}
