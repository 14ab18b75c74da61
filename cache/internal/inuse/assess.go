package inuse

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/store"
)

// reported returns the records that this member counts. Listed images that could not even be looked up are among them.
func (u *Tracker) reported() []*Record {
	now := u.now()
	return u.withoutTwins(slices.DeleteFunc(u.records.All(), func(x *Record) bool {
		isInUse := x.isActive(now) && u.isTracked(x) && !x.isOnlyObserved(now)
		return !isInUse && x.obstacle() == "" || !u.isFirstOnRing(x.Ref())
	}))
}

// assess makes a dry run of a new node's first attempt to pull each image in an outage.
func (u *Tracker) assess(ctx context.Context, records []*Record) Report {
	report := Report{Reasons: map[Reason]int{}, ImportantAtRisk: map[Reason]int{}}
	var subjects []subject
	for _, x := range records {
		if d, problem := u.resolveInOutage(ctx, x); problem.Reason == "" {
			subjects = append(subjects, subject{look{x.Ref().At(d), u.audienceOf(x)}, x, true})
		} else if !u.isEvicted(x) {
			report.count(x, x.class(u.now()), u.refine(x, problem))
		}
	}
	var safe []*Record
	for i, s := range u.inspect(ctx, subjects) {
		x := subjects[i].record
		var problem Problem
		switch {
		case u.wasEvicted(x, s): // it is about to be retired
			continue
		case !s.isComplete():
			problem = u.whyIncomplete(x, subjects[i].image.Digest, s)
		case s.isExposed && x.class(u.now()) > ordinary:
			problem = Problem{Reason: NoRoom, Detail: "it is stored, but any new content may evict it"}
		default:
			safe = append(safe, x)
		}
		report.count(x, x.class(u.now()), u.refine(x, problem))
	}
	report.Redundant = u.countRedundant(ctx, safe)
	return report
}

// resolveInOutage returns the digest that an image's clients would get. Builders get no fallback, so they decide where there are any.
func (u *Tracker) resolveInOutage(ctx context.Context, x *Record) (Digest, Problem) {
	switch {
	case x.obstacle() != "":
		return Digest{}, Problem{Reason: x.obstacle()}
	case u.isOnlyForCallers(x.Registry):
		return Digest{}, Problem{Reason: CallerOnly}
	case x.Tag != "" && u.client.Route(ctx, nil).DependsOnCaller(x.Ref()):
		const why = "clients with credentials reach it through a virtual upstream whose earlier member has access: caller"
		return Digest{}, Problem{Reason: CallerOnly, Detail: why}
	}
	isBuilt := u.now().Sub(x.Built) <= Period
	a, err := u.client.Preview(ctx, Request{Ref: x.Ref(), Runtime: !isBuilt, Attests: u.needsAttestations(x), DryRun: content.InOutage})
	switch {
	case errors.Is(err, content.ErrNotHeld): // its signature has yet to be verified
		return Digest{}, u.whyIncomplete(x, x.Newest().Digest, state{})
	case content.IsUnreachable(err):
		return Digest{}, Problem{Reason: Expired}
	}
	return a.Digest, ProblemOf(err)
}

// whyIncomplete returns the problem of an image whose clients would get an incomplete version.
func (u *Tracker) whyIncomplete(x *Record, version Digest, s state) Problem {
	u.mu.Lock()
	t, hasTask := u.tasks[x.Ref()]
	u.mu.Unlock()
	switch {
	case s.isUncertain:
		return Problem{Reason: MemberSilent}
	case t.problem.Reason != "":
		return t.problem
	case u.plan().verdicts[x.Ref()] == noRoom:
		return Problem{Reason: NoRoom}
	case version != x.Newest().Digest && !u.options.Prefetch():
		return Problem{Reason: Moved}
	case !hasTask:
		u.Recheck(x.Ref()) // something was evicted or lost since the last check
	}
	return Problem{Reason: Pending}
}

// refine returns the reason whose remedy works for an image.
func (u *Tracker) refine(x *Record, problem Problem) Problem {
	switch {
	case u.policy.ByCaller(x.Registry) && slices.Contains([]Reason{Denied, Withdrawn, Expired}, problem.Reason):
		return Problem{Reason: CallerOnly}
	case problem.Reason == Denied && (x.WasRequested(u.now()) || !x.Stored.Complete.IsZero()):
		problem.Reason = Withdrawn
	}
	return problem
}

// CheckRest finishes a dry run that has resolved a name to a: it returns an error if the client needs a part that neither the cluster has
// nor the registry supplies.
func (u *Tracker) CheckRest(ctx context.Context, req Request, a store.Found) error {
	isCredentialed := req.Login != (content.Login{}) // members only say what they would serve to anonymous clients
	if u == nil || isCredentialed || u.policy.HostedOrInBucket(req.Ref.Registry) {
		return nil
	}
	isSuspect := a.Stale() || req.DryRun == content.InOutage || u.permissions.Refusals.IsDown(req.Ref.Registry)
	if !isSuspect && u.records.Find(req.Ref) == nil { // looking at an image that nobody uses should not fetch its manifests
		return nil
	}
	x := subject{look: look{req.Ref.At(a.Digest), u.audienceFor(req, req.Platform)}}
	if u.owns(req.Ref) {
		x.record = Of(req.Ref)
	}
	s := u.inspect(ctx, []subject{x})[0]
	if s.isComplete() || u.isSupplied(ctx, req.At(a.Digest), x.audience, isSuspect) {
		return nil
	}
	part := s.missing[0]
	return fmt.Errorf("%s needs the %s %s, which is not cached, and %s is %w", req.Ref, part.Kind, part.Digest, req.Ref.Registry, content.ErrUnavailable)
}
