package permission

import (
	"time"

	"github.com/tidepool-oci/tidepool/cache/internal/policy"
)

// This file has the rules for access to stored content by digest. It does no I/O and reads no clock. The table in docs/reference/behavior.md
// describes the same rules for operators, and is run as a test.

// Facts is what is known about one request for a digest.
type Facts struct {
	// How the registry is configured.
	Hosted        bool // it has no upstream
	InBucket      bool // its upstream is the bucket
	Private       bool // it is accessed with credentials, or was when it last sent these bytes
	ByCaller      bool // those are each client's own
	NoneIsPrivate bool // no registry can be accessed with shared credentials

	// What is recorded about the content.
	Pinned    bool // a pin or a push has it, and the request uses tidepool's own credentials
	Kept      bool // it belongs to a public tag that was deleted upstream and is kept
	OnDisk    bool // only looked up for a request that needs it: see MemberSaysDown
	Proven    bool // the registry has shown that it has these bytes
	Confirmed bool // the registry has confirmed that it is in this repository, however long ago
	Current   bool // that confirmation has not expired
	// WithinLimits is the result of withinLimits: neither a refusal nor a time limit keeps the content from being served in an outage.
	WithinLimits bool

	// Who is asking.
	CallerAllowed  bool       // the caller needs no grant of its own, or got one within access_for
	Saved          SavedGrant // the caller's grant for an outage (access_if_down)
	MemberSaysDown bool       // another member wants stored content only, because it has found the registry to be down
	MemberVouches  bool       // that member has checked its client's saved grant
}

// SavedGrant says whether a caller has a saved grant that counts in an outage.
type SavedGrant uint8

const (
	NotSaved  SavedGrant = iota
	NeedsHash            // finding out takes a slow hash of the credentials, which is only worth it once the registry has failed
	Valid
)

// Step is what has to happen before stored content is served.
type Step uint8

const (
	Serve        Step = iota // nothing
	Prove                    // the registry must send the content, or a random sample of it
	AskBriefly               // a HEAD request, with a short timeout because an earlier permission can stand in
	AskBucket                // the same for the bucket, where another server may have deleted the image
	AskForCaller             // one HEAD request for all that the caller wants from the repository
	Ask                      // a HEAD request, for as long as it takes
)

// Decision is the result of Decide.
type Decision struct {
	Step   Step
	IfDown bool // the content is served even if the step fails because the upstream is unreachable
}

// Decide says what must happen before a stored blob or manifest is served by its digest, and whether it is served anyway if its registry
// turns out to be unreachable. It never denies a request: only the registry's response to the step does. The first matching case applies,
// unless a trusted member has already found the registry down.
//
// It does not decide about tags and lists. Their permissions are MayUseTag and MayServeTagIfDown, which package tags combines with a
// record's age in freshnessOf. Recalls and admit rules are in package resolver, and clients' access rules in proxy/access.
func Decide(f Facts) Decision {
	var d Decision
	switch {
	case f.isGranted():
		d = Decision{Serve, true}
	case !f.Proven: // the bytes came from another registry, so they may be secret unless nothing here is
		d = Decision{Prove, f.isPublic() && f.NoneIsPrivate}
	case f.Confirmed && f.Saved != NotSaved:
		d = Decision{AskBriefly, f.Saved == Valid}
	case f.Confirmed && f.hasOneIdentity() && f.WithinLimits:
		d = Decision{AskBriefly, true}
	case f.ByCaller && f.Current:
		d = Decision{AskForCaller, false}
	case f.Confirmed && f.InBucket:
		d = Decision{AskBucket, true}
	default:
		d = Decision{Ask, f.isPublic()}
	}
	if f.MemberSaysDown && f.trustsMember(d) {
		return Decision{Serve, true}
	}
	return d
}

// isGranted reports whether the content is served without any request.
func (f Facts) isGranted() bool {
	isConfirmedForCaller := f.Current && f.CallerAllowed && !f.Hosted
	isKept := f.Kept && f.Proven
	return f.Pinned || isConfirmedForCaller || isKept
}

// isPublic reports whether anybody could have pulled the content. A bucket does not count, because access rules may keep clients from
// its other repositories.
func (f Facts) isPublic() bool { return !f.Private && !f.InBucket && f.WithinLimits }

// hasOneIdentity reports whether the upstream is a registry that sees the same credentials, or none, whichever client pulls.
func (f Facts) hasOneIdentity() bool { return !f.ByCaller && !f.InBucket }

// trustsMember reports whether a member that has found the registry down gets the content without this one asking too.
func (f Facts) trustsMember(d Decision) bool {
	if f.ByCaller {
		return f.MemberVouches && f.Confirmed
	}
	return f.OnDisk && d.survivesOutage()
}

// survivesOutage reports whether content with this decision can be counted on in an outage.
func (d Decision) survivesOutage() bool { return d.IfDown && d.Step != Prove }

// Standing is what a registry has refused since it last confirmed a tag or a digest.
type Standing struct {
	Private     bool // the registry is accessed with credentials, or was at the time of the confirmation
	KnownPublic bool // but it has served this repository without them

	Denied     bool // it has denied the repository or this object, while it worked otherwise
	TagDeleted bool
	InDoubt    bool // it refuses everything, which may be an outage or a withdrawal of access
	Overdue    bool // it has done so for seven days, and the operator has not switched to offline mode
	Kept       bool // on_delete: keep applies

	Unexpired    bool          // the confirmation is public, or less than 24 hours old
	Age          time.Duration // since the registry last confirmed it, its image or its repository
	AccessIfDown time.Duration
}

// withinLimits reports whether something may be served while its registry cannot confirm it again.
func withinLimits(s Standing) bool {
	switch {
	case s.Denied:
		return s.Kept && !s.Private
	case s.TagDeleted:
		return s.Kept && s.Unexpired
	case !s.InDoubt:
		return true
	case s.Private && !s.KnownPublic:
		return s.Age >= 0 && s.Age-policy.PrivateTTL < s.AccessIfDown
	}
	return !s.Overdue || s.Kept
}
