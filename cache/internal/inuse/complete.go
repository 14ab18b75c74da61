package inuse

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/system"
)

const (
	// quietTime is how long the clients that have just been given an image may fetch it themselves.
	quietTime = 10 * time.Second

	// fetchPause limits completion to 20 requests a second for each registry.
	fetchPause = 50 * time.Millisecond

	// What has failed is tried again after a pause that doubles between these.
	firstRetry = time.Minute
	lastRetry  = time.Hour
)

// task is the completion of an image.
type task struct {
	backoff
	image   Digest  // the newest version
	problem Problem // of the last attempt
}

// schedule makes a task for an image, or removes it.
func (u *Tracker) schedule(x *Record, isDone bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	t, known := u.tasks[x.Ref()]
	switch {
	case isDone:
		delete(u.tasks, x.Ref())
	case !known || t.image != x.Newest().Digest:
		u.tasks[x.Ref()] = task{image: x.Newest().Digest, backoff: backoff{next: time.Now().Add(quietTime)}}
	}
}

// retrySoon ends the backoff of a task whose circumstances have changed. u.mu must be held.
func (u *Tracker) retrySoon(name Ref) {
	if t := u.tasks[name]; t.failures > 0 {
		t.next = time.Now().Add(quietTime)
		u.tasks[name] = t
	}
}

// dropTasks removes the tasks of images that are no longer in use.
func (u *Tracker) dropTasks(p *plan) {
	u.mu.Lock()
	defer u.mu.Unlock()
	maps.DeleteFunc(u.tasks, func(name Ref, _ task) bool { return p.verdicts[name] == unplanned })
}

// dueTasks returns the images whose tasks are due, the most important first, and how long it is until the next one is.
func (u *Tracker) dueTasks() (due []*Record, wait time.Duration) {
	u.mu.Lock()
	tasks := maps.Clone(u.tasks)
	u.mu.Unlock()
	wait = 24 * time.Hour
	for _, x := range u.plan().records {
		if t, ok := tasks[x.Ref()]; ok && time.Until(t.next) > 0 {
			wait = min(wait, time.Until(t.next))
		} else if ok {
			due = append(due, x)
		}
	}
	return due, wait
}

// complete works on the tasks of one registry.
func (u *Tracker) complete(ctx context.Context, images []*Record) {
	began := time.Now()
	isDown := false
	for _, planned := range images {
		x := u.records.Find(planned.Ref())
		switch {
		case ctx.Err() != nil || !isDown && time.Since(began) > maxShift:
			return
		case !u.looksAfter(x):
			u.schedule(planned, true)
		case isDown && u.plan().verdicts[x.Ref()] != noRoom:
			u.finish(x, Problem{Reason: Unavailable, Detail: x.Registry + " has just failed for another image"})
		default:
			problem := u.work(ctx, x)
			isDown = isDown || problem.Reason == Unavailable && !problem.IsOfOnePart
			problem.IsOfOnePart = false // reports do not show it
			u.finish(x, problem)
		}
	}
	if isDown {
		_ = system.Sleep(ctx, firstRetry/2)
	}
}

// finish notes the result of a task. The next check removes it if nothing is left to do.
func (u *Tracker) finish(x *Record, problem Problem) {
	isExpected := u.policy.ByCaller(x.Registry) || x.isOnlyObserved(u.now()) // a private image, or a digest from elsewhere
	u.mu.Lock()
	t, known := u.tasks[x.Ref()]
	isNews := problem.Reason != t.problem.Reason
	switch {
	case t.image != x.Newest().Digest: // the tag has moved, and the next check replaces the task
		t.next = time.Now().Add(quietTime)
	case problem.isRefusal() && isExpected:
		t.problem = problem
		t.fail(24*time.Hour, Period)
	case problem.Reason == Pending:
		t.problem = problem
		t.fail(3*settleTime, lastRetry)
	default:
		t.problem = problem
		t.fail(firstRetry, lastRetry)
	}
	if known {
		u.tasks[x.Ref()] = t
	}
	u.mu.Unlock()
	hasFailed := problem.Reason != "" && problem.Reason != Pending
	matters := !isExpected && x.class(u.now()).isImportant()
	if isNews && hasFailed && matters {
		u.log.Info("cannot complete an image in use", zap.Stringer("image", x.Ref()), zap.String("reason", string(problem.Reason)),
			zap.String("detail", problem.Detail))
	}
	if isNews || !hasFailed {
		u.Recheck(x.Ref())
	}
}

func (u *Tracker) work(ctx context.Context, x *Record) Problem {
	if err := u.permissions.Refusals.Last(x.Ref().Repository()); err != nil && !u.isEvicted(x) {
		return ProblemOf(err) // the repository's confirmation finds out when the denial ends
	}
	unverified := u.verify(ctx, x)
	if unverified.Reason != "" && unverified.Reason != Blocked {
		return unverified
	}
	problem := u.fetchImage(ctx, x, x.Newest().Digest)
	isDeleted := problem.isRefusal() && u.permissions.Refusals.Last(x.Ref().Repository()) == nil && !u.policy.ByCaller(x.Registry)
	if problem.Reason == NoRoom || isDeleted {
		u.retire(x)
	} else if d, _ := u.current(ctx, x); u.prefetches(x, d) && problem.Reason != Unavailable {
		problem = cmp.Or(problem, u.fetchImage(ctx, x, d))
	}
	return cmp.Or(unverified, problem)
}

func (p Problem) isRefusal() bool { return p.Reason == Withdrawn || p.Reason == Denied }

// verify makes the requests without which even a complete image would not be served in an outage.
func (u *Tracker) verify(ctx context.Context, x *Record) Problem {
	d, isUnverified := u.current(ctx, x)
	switch {
	case !isUnverified || u.isEvicted(x):
		return Problem{}
	case !u.options.HasPulls(x.Registry):
		return Problem{Reason: RateLimit}
	}
	_ = system.Sleep(ctx, fetchPause) // the request reports a cancellation
	if d.IsZero() {
		_, err := u.client.Find(ctx, background(x.Ref()))
		return ProblemOf(err)
	}
	return ProblemOf(u.client.Check(ctx, background(x.Ref().At(d))))
}

// retire ends all work on an image until its next use, unless it ranks above ordinary.
func (u *Tracker) retire(x *Record) {
	if x.class(u.now()) == ordinary {
		u.amend(x, func(next *Record) {
			next.Stored = Stored{At: later(later(u.now().UTC(), x.Used), x.Stored.At.Add(1)), Named: x.Stored.Named}
		})
	}
}

// wasEvicted reports whether an ordinary image has lost parts to eviction, here or probably at another member.
func (u *Tracker) wasEvicted(x *Record, s state) bool {
	isLost := func(e Entry) bool {
		i := slices.Index(x.Stored.Parts, e.Digest)
		return i >= 0 && x.hadPart(i) && !u.disk.Holds(e.Digest)
	}
	isUncertain := s.isUncertain || u.expectsMembers()
	if s.isComplete() || isUncertain || x.class(u.now()) > ordinary {
		return false
	}
	return u.isEvicted(x) || u.plan().budget.isFull && slices.ContainsFunc(s.missing, isLost)
}

// fetchImage fetches what is missing of one version, one part at a time. The manifests come first, because they have the sizes.
func (u *Tracker) fetchImage(ctx context.Context, x *Record, version Digest) Problem {
	at := look{x.Ref().At(version), u.audienceOf(x)}
	wasComplete := x.Stored.Complete == version && x.Stored.Platforms == string(at.audience)
	fetched := map[Ref]bool{}
	for {
		s := u.inspect(ctx, []subject{{look: at, record: x}})[0]
		switch {
		case s.isComplete():
			return Problem{}
		case s.isUncertain:
			return Problem{Reason: MemberSilent}
		case wasComplete && s.needsDownload && u.expectsMembers(): // a restarting member probably has the rest
			return Problem{Reason: MemberSilent}
		case u.wasEvicted(x, s):
			return Problem{Reason: NoRoom}
		case s.isLazy:
			return Problem{Reason: Lazy}
		case !u.options.Complete() && !x.IsListed(u.now()): // whoever sends a list has asked for its images
			return Problem{Reason: CompletionOff}
		case u.plan().verdicts[x.Ref()] == noRoom:
			return Problem{Reason: NoRoom}
		case slices.ContainsFunc(s.missing, func(e Entry) bool { return fetched[e.in(at.image)] }):
			return Problem{Reason: NoRoom, Detail: "what was fetched could not be stored"}
		}
		if err := u.client.Check(ctx, background(at.image)); err != nil {
			return ProblemOf(err)
		}
		if slices.ContainsFunc(s.missing, isDocument) {
			s.missing = slices.DeleteFunc(s.missing, func(e Entry) bool { return !isDocument(e) })
		} else { // downloads come first, because they matter more in an outage than permissions
			downloads := slices.DeleteFunc(s.missing, func(e Entry) bool { return slices.Contains(s.lapsed, e) })
			s.missing = append(downloads, s.lapsed...)
		}
		for _, part := range s.missing {
			if !u.records.Find(x.Ref()).IsLive(u.now()) {
				return Problem{} // it was purged meanwhile
			}
			fetched[part.in(at.image)] = true
			problem := u.order(ctx, Order{Part: part.in(at.image), Size: part.Size})
			if problem.Reason == Withdrawn && part.isAttestation() {
				u.catalog.LeaveHint(danglingHint+part.in(at.image).String(), "yes")
			} else if problem.Reason != "" {
				return problem
			}
		}
	}
}
