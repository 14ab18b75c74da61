package twinsim

import (
	"slices"
	"time"
)

// This file has the only ways in which a hang may be worse than an outage. Each is a deliberate trade-off (see "Slow registries and unreliable
// networks" in docs/reference/behavior.md). A seed that fails for any other reason has found a bug.
//
// The other trade-offs concern slow registries and overload, which package pullsim tests.

// dripsBeforeAnythingIsStored exempts a step from the comparison. A body that drips cannot be told from one on a narrow link, so only stored
// answers and bounded requests are promised.
func (p pair) dripsBeforeAnythingIsStored() bool {
	isStored := slices.Contains(p.images, p.image) && !p.moves(p.image)
	if slices.Contains(lookups, p.operation) {
		isStored = isStored && has(p.before, p.operation, p.image)
	}
	return p.fault.hang == drips && !isStored && p.operation != push
}

// waitsForTheDisk exempts a step that is stuck in a system call until the disk is back. A read that hangs cannot be told from a slow one, so
// stored content waits for it. A push cannot do without its write, and outlasts a short freeze by waiting.
func (p pair) waitsForTheDisk() bool {
	if p.fault.component != disk {
		return false
	}
	mayReadDisk := p.at <= diskVerdict || slices.Contains(p.images, p.image)
	return p.fault.hang == hangsOnAnyCall && mayReadDisk || p.operation == push && (p.setup.topology != cluster || !p.isReported)
}

// looksLikeANarrowLink exempts a history from the checks of health and of the recovery, for the same reason.
func (f fault) looksLikeANarrowLink() bool { return f.hang == drips }

// referenceWasLucky is no trade-off, but exempts a result that a second reference run might not repeat. While a token server or a CDN
// fails, an open circuit lets trials through to the working registry at random times. And the retries of a push, whose pauses are random,
// may just outlast the outage.
func (p pair) referenceWasLucky() bool {
	return p.reference[0].wasTrial || p.operation == push && p.reference[0].outlasted
}

// referenceMissedTheMove is luck too. An open circuit has hidden that a tag has moved, so the reference run got the bucket's old image. The
// twin has reached the working registry, and has no earlier image to fall back to, because the bucket's was never in use here.
func (p pair) referenceMissedTheMove() bool {
	wasUsed := slices.ContainsFunc(p.during, func(s step) bool { return s.image == p.image && s.operation != moveTag && s.at < p.at })
	isNewHere := p.image.isOnlyInBucket && !wasUsed
	wasBarred := p.image.registry == p.fault.registry && p.reference[0].wasUnanswered
	return isNewHere && wasBarred && p.twin.last().version > p.reference.last().version
}

// responseHadBegun allows the twin one more attempt. Once a header has left, a failure can only break the response off.
func (p pair) responseHadBegun() bool { return p.twin[0].brokeOff() }

// staleCopyStandsIn allows the twin an older digest. A cached tag is served after 2 seconds, but the second endpoint is asked only after 10.
func (p pair) staleCopyStandsIn() bool { return p.setup.hasSecondEndpoint }

// looksLikeAColdNexus reports whether probes may still succeed, so that nothing tells the hang from a registry that is slow.
func (f fault) looksLikeAColdNexus() bool { return f.component != registryAPI || f.affectsOnlyBodies() }

// waitsInsteadOfFailing reports whether some of the twin's last requests are ones that fail in the reference run, which then retries or
// leaves something out. If nothing can be served, a request waits.
func (p pair) waitsInsteadOfFailing() bool {
	return len(p.twin) < len(p.reference) || p.reference.last().isPartial
}

// answerLimit is how much longer a request may take in the twin, if it gets an answer in both runs. A verdict takes time, and until then
// each new name waits for its fallback.
func (p pair) answerLimit() time.Duration {
	limit := overdueAfter
	switch {
	case p.hasVerdict():
		limit = p.trialLimit()
	case p.fault.component == disk && p.setup.topology == site: // It may first wait in vain for a delta.
		return deltaWait + diskStall
	case p.fault.component == disk:
		return diskStall
	case p.fault.component == secretFiles:
		return p.atEachCache(2 * secretWait) // the password and the bucket's key
	case p.fault.component == bucket && p.setup.hostsInBucket && p.operation != pull: // An incomplete list is no reason to give up early.
		return bucketTimeout
	case p.fault.component == bucket && p.setup.topology != cluster: // A member does not see the silence that the owner sees.
		return 2 * bucketSilence // for hosted and for cached content
	}
	if p.operation == listTags || p.operation == listPageOfTags { // A list may merely be long, so only a single page can be overdue.
		limit += wholeListWait
	}
	if p.image.isOnlyInBucket { // After the tag, the registry briefly gets a chance to confirm the permission for its manifest.
		limit += bucketWait
	}
	return limit
}

// failureLimit is how long a request may take that has nothing to fall back to.
func (p pair) failureLimit() time.Duration {
	switch {
	case p.fault.component == bucket:
		return p.reference.last().longestWait + p.atEachCache(2*bucketTimeout) // The second silent request makes it certain.
	case p.fault.looksLikeAColdNexus(): // Failing fast gives way to registries that take minutes for a layer.
		return p.atEachCache(requestTimeout)
	case !p.hasVerdict(): // A verdict takes time.
		return p.atEachCache(verdictAfter)
	}
	return p.trialLimit()
}

// hasVerdict reports whether the registry was known to be down when the step began. With a second endpoint, the first one only loses its
// races, and gets a new chance every minute.
func (p pair) hasVerdict() bool {
	return p.isReported && !p.fault.looksLikeAColdNexus() && !p.setup.hasSecondEndpoint
}

// trialLimit is how long a request may test whether a registry that is known to be down has recovered.
func (p pair) trialLimit() time.Duration {
	if p.fault.hang == dropsPackets { // A connection that times out settles it without any probe.
		return p.atEachCache(trialWait + connectTimeout)
	}
	return p.atEachCache(trialWait + trialTimeout)
}

// atEachCache multiplies a limit, because a member asks the registry itself if the owner has failed, and a site repeats its request.
func (p pair) atEachCache(limit time.Duration) time.Duration {
	return time.Duration(p.setup.cachesInARow()) * limit
}
