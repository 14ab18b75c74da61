package twinsim

import (
	"slices"
	"time"
)

// This file has the only ways in which a server with an account may give less than one without (see "Public and private repositories" in
// docs/reference/behavior.md). A seed that fails for any other reason has found a bug.

const tokenLife = 5 * time.Minute

func (p accountPair) isExempt() bool {
	return p.hasAccount && p.incident != nil && (p.needsAFreshToken() || p.wasFirstFetchedByTheAccount())
}

// needsAFreshToken exempts something new while there are no anonymous tokens. The reference run can still use an earlier token, but that is
// no proof that the repository is public now.
func (p accountPair) needsAFreshToken() bool {
	hasBeenServed := slices.ContainsFunc(p.earlier, func(q accountPair) bool { return q.wasServedAnonymously() && q.gaveTheSameAs(p) })
	return p.incident.stopsTokens && p.sinceBegan < tokenLife && !hasBeenServed
}

// gaveTheSameAs reports whether the twin has got in this step what the reference run got in a later one.
func (p accountPair) gaveTheSameAs(later accountPair) bool {
	switch {
	case p.image != later.image:
		return false
	case later.operation == pullByDigest, later.operation == readLayer:
		return p.twin.version == 1 || p.operation == pullByDigest || p.operation == later.operation
	case later.reference.version > 0:
		return p.twin.version == later.reference.version
	}
	return p.operation == later.operation && slices.Equal(p.twin.tags, later.reference.tags)
}

// wasFirstFetchedByTheAccount exempts a repository that is new to the servers, and that a user or the operator has fetched while only
// anonymous requests fail. The reference run gets it from the mirror, but the twin's copy waits for proof that it is public.
func (p accountPair) wasFirstFetchedByTheAccount() bool {
	if !p.hasMirror || !p.incident.sparesAccount() || p.isPrivileged() || len(p.earlier) == 0 {
		return false
	}
	first := p.earlier[0]
	return first.isPrivileged() && first.incident == p.incident && first.at >= p.at-p.sinceBegan
}
