package inuse

import (
	"context"
	"errors"
	"slices"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/store"
)

// reported returns the records that this member counts. Listed images that could not even be looked up are among them.
func (r *reporter) reported() []*Record {
	now := r.now()
	return r.withoutTwins(slices.DeleteFunc(r.records.All(), func(x *Record) bool {
		isInUse := x.isActive(now) && r.isTracked(x) && !x.isOnlyObserved(now)
		return !isInUse && x.obstacle() == "" || !r.isFirstOnRing(x.Ref())
	}))
}

// retired returns this member's share of the ordinary images that were given up.
func (r *reporter) retired() []*Record {
	now := r.now()
	return r.withoutTwins(slices.DeleteFunc(r.records.All(), func(x *Record) bool {
		return !x.IsLive(now) || x.isActive(now) || !r.isTracked(x) || x.isOnlyObserved(now) || x.obstacle() != "" || !r.isFirstOnRing(x.Ref())
	}))
}

// assess makes a dry run of a new node's first attempt to pull each image in an outage.
func (r *reporter) assess(ctx context.Context, records []*Record) Report {
	report := Report{Reasons: map[Reason]int{}, ImportantAtRisk: map[Reason]int{}}
	var subjects []subject
	for _, x := range records {
		if d, problem := r.resolveInOutage(ctx, x); problem.Reason == "" {
			subjects = append(subjects, subject{target{x.Ref().At(d), r.audienceOf(x)}, x, true})
		} else if r.isEvicted(x) {
			report.countEvicted(x, r.now())
		} else {
			report.count(x, x.class(r.now()), r.refine(x, problem))
		}
	}
	var safe []*Record
	for i, s := range r.inspect(ctx, subjects) {
		x := subjects[i].record
		var problem Problem
		switch {
		case r.wasEvicted(x, s): // it is about to be retired
			report.countEvicted(x, r.now())
			continue
		case !s.isComplete():
			problem = r.whyIncomplete(x, subjects[i].image.Digest, s)
		case s.isExposed && x.class(r.now()) > ordinary:
			problem = Problem{Reason: NoRoom, Detail: "it is stored, but any new content may evict it"}
		default:
			safe = append(safe, x)
		}
		report.count(x, x.class(r.now()), r.refine(x, problem))
	}
	report.Redundant = r.countRedundant(ctx, safe)
	return report
}

// resolveInOutage returns the digest that an image's clients would get. Builders and the clients of artifacts get no fallback, so they
// decide where there are any.
func (r *reporter) resolveInOutage(ctx context.Context, x *Record) (Digest, Problem) {
	switch {
	case x.obstacle() != "":
		return Digest{}, Problem{Reason: x.obstacle()}
	case r.isOnlyForCallers(x.Registry):
		return Digest{}, Problem{Reason: CallerOnly}
	case x.Tag != "" && r.client.Route(ctx, nil).DependsOnCaller(x.Ref()):
		const why = "clients with credentials reach it through a virtual upstream whose earlier member has access: caller"
		return Digest{}, Problem{Reason: CallerOnly, Detail: why}
	}
	isBuilt := r.now().Sub(x.Built) <= Period
	isOnlyRun := !isBuilt && !x.isArtifact() && len(r.filesOf(x.Newest().Digest)) == 0
	a, err := r.client.Preview(ctx, Request{Ref: x.Ref(), Runtime: isOnlyRun, Attests: r.needsAttestations(x), DryRun: content.InOutage})
	switch {
	case errors.Is(err, content.ErrNotHeld): // its signature has yet to be verified
		return Digest{}, r.whyIncomplete(x, x.Newest().Digest, state{})
	case content.IsUnreachable(err):
		return Digest{}, Problem{Reason: Expired, Detail: "its upstream has not confirmed it recently enough for it to be served in an outage"}
	}
	if err == nil {
		return a.Digest, r.problemOfAnonymous(x.Ref(), a.Found)
	}
	return a.Digest, ProblemOf(err)
}

// problemOfAnonymous returns why an image that the cache would serve is withheld from the clients that are expected to pull it.
func (r *reporter) problemOfAnonymous(name Ref, found store.Found) Problem {
	publicity, isTracked := r.policy.Visibility().Publicity(name)
	switch {
	case !isTracked, r.options.IsPrivate == nil:
	case r.options.IsPrivate(name) && r.options.HasNoUsers():
		return Problem{Reason: Denied, Detail: "its repository is private, and this server has no users"}
	case r.options.IsPrivate(name), len(publicity.Unproven) == 0:
	case r.permissions.OriginOf(name, found) == content.UnprovenOrigin:
		return Problem{Reason: Unavailable, Detail: "only users get it, until its upstream has served it to an anonymous request"}
	}
	return Problem{}
}

// whyIncomplete returns the problem of an image whose clients would get an incomplete version.
func (r *reporter) whyIncomplete(x *Record, version Digest, s state) Problem {
	t, hasTask := r.taskOf(x.Ref())
	switch {
	case s.isUncertain:
		return Problem{Reason: MemberSilent}
	case t.problem.Reason != "":
		return t.problem
	case r.plan().verdicts[x.Ref()] == noRoom:
		return Problem{Reason: NoRoom}
	case version != x.Newest().Digest && !r.prefetches(x, version):
		return Problem{Reason: Moved}
	case !hasTask:
		r.recheck(x.Ref()) // something was evicted or lost since the last check
	}
	return Problem{Reason: Pending}
}

// refine returns the reason whose remedy works for an image.
func (r *reporter) refine(x *Record, problem Problem) Problem {
	switch {
	case r.policy.ByCaller(x.Registry) && slices.Contains([]Reason{Denied, Withdrawn, Expired}, problem.Reason):
		return Problem{Reason: CallerOnly}
	case problem.Reason == Denied && (x.WasRequested(r.now()) || !x.Stored.Complete.IsZero()):
		problem.Reason = Withdrawn
	}
	return problem
}

// countRedundant returns how many of some safe images would also survive the loss of any one member.
func (r *reporter) countRedundant(ctx context.Context, safe []*Record) (n int) {
	if r.placement == nil {
		return 0
	}
	var parts []Ref
	for _, x := range safe {
		for i := range x.Stored.Manifests + x.Stored.Blobs {
			parts = append(parts, x.Stored.entry(i).in(x.Ref()))
		}
	}
	found := r.placement.HaveTwoCopies(ctx, parts)
	for _, x := range safe {
		count := x.Stored.Manifests + x.Stored.Blobs
		isNamed := !x.Newest().Chosen // see LastNamed
		if isNamed && x.Stored.Complete == x.Newest().Digest && !slices.Contains(found[:count], false) {
			n++
		}
		found = found[count:]
	}
	return n
}
