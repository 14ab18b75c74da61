package inuse

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/base/system"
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

// completer fetches the missing parts of images in use, in the order of the plan.
type completer struct {
	*inspector
	recheck func(name Ref) // has the tracker inspect an image again
	replan  func()
	queue   *queue

	mu    sync.Mutex
	tasks map[Ref]task
}

// task is an incomplete image.
type task struct {
	image   Digest  // the newest version
	problem Problem // of the last attempt
}

func newCompleter(in *inspector, recheck func(Ref), replan func()) *completer {
	return &completer{inspector: in, recheck: recheck, replan: replan, queue: newQueue(), tasks: map[Ref]task{}}
}

func (c *completer) run(ctx context.Context) { c.queue.Run(ctx, c.pending, c.complete) }

// schedule queues an incomplete image. If that version is queued already, it keeps its backoff.
func (c *completer) schedule(x *Record) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if t, known := c.tasks[x.Ref()]; !known || t.image != x.Newest().Digest {
		c.tasks[x.Ref()] = task{image: x.Newest().Digest}
		c.queue.Add(x.Ref(), quietTime)
	}
}

func (c *completer) cancel(name Ref) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.tasks, name)
	c.queue.Forget(name)
}

func (c *completer) taskOf(name Ref) (t task, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	t, ok = c.tasks[name]
	return t, ok
}

// follow cancels the tasks of images that a new plan no longer has, and resumes the others in its order.
func (c *completer) follow(p *plan) {
	for _, name := range c.queue.Keys() {
		if p.verdicts[name] == unplanned {
			c.cancel(name)
		}
	}
	c.queue.Wake()
}

// pending returns the incomplete images, the most important first.
func (c *completer) pending() (names []Ref) {
	for _, x := range c.plan().records {
		if _, ok := c.taskOf(x.Ref()); ok {
			names = append(names, x.Ref())
		}
	}
	return names
}

// complete works on the tasks of one registry.
func (c *completer) complete(ctx context.Context, names []Ref) {
	began := time.Now()
	isDown := false
	for _, name := range names {
		x := c.records.Find(name)
		switch {
		case ctx.Err() != nil || !isDown && time.Since(began) > maxBatchTime:
			return
		case !c.looksAfter(x):
			c.cancel(name)
		case isDown && c.plan().verdicts[x.Ref()] != noRoom:
			c.finish(x, Problem{Reason: Unavailable, Detail: x.Registry + " has just failed for another image"})
		default:
			problem := c.work(ctx, x)
			isDown = isDown || problem.Reason == Unavailable && !problem.IsOfOnePart
			problem.IsOfOnePart = false // reports do not show it
			c.finish(x, problem)
		}
	}
	if isDown {
		_ = system.Sleep(ctx, firstRetry/2)
	}
}

// finish notes the result of a task. The next check removes it if nothing is left to do.
func (c *completer) finish(x *Record, problem Problem) {
	isExpected := c.policy.ByCaller(x.Registry) || x.isOnlyObserved(c.now()) // a private image, or a digest from elsewhere
	previous := c.requeue(x, problem, isExpected)
	isNews := problem.Reason != previous.Reason
	hasFailed := problem.Reason != "" && problem.Reason != Pending
	matters := !isExpected && x.class(c.now()).isImportant()
	if isNews && hasFailed && matters {
		c.log.Info("cannot complete an image in use", zap.Stringer("image", x.Ref()), zap.String("reason", string(problem.Reason)),
			zap.String("detail", problem.Detail))
	}
	if isNews || !hasFailed {
		c.recheck(x.Ref())
	}
}

// requeue schedules the next attempt for an image, and returns the problem of the attempt before this one.
func (c *completer) requeue(x *Record, problem Problem, isRefusalExpected bool) (previous Problem) {
	c.mu.Lock()
	defer c.mu.Unlock()
	t, known := c.tasks[x.Ref()]
	switch {
	case !known:
		return Problem{}
	case t.image != x.Newest().Digest: // the tag has moved, so the result is not about this task
		c.queue.Postpone(x.Ref(), quietTime)
		return t.problem
	case problem.isRefusal() && isRefusalExpected:
		c.queue.Fail(x.Ref(), 24*time.Hour, Period)
	case problem.Reason == Pending:
		c.queue.Fail(x.Ref(), 3*settleTime, lastRetry)
	default:
		c.queue.Fail(x.Ref(), firstRetry, lastRetry)
	}
	c.tasks[x.Ref()] = task{t.image, problem}
	return t.problem
}

func (c *completer) work(ctx context.Context, x *Record) Problem {
	if err := c.permissions.Refusals.Last(x.Ref().Repository()); err != nil && !c.isEvicted(x) {
		return ProblemOf(err) // the repository's confirmation finds out when the denial ends
	}
	unverified := c.verify(ctx, x)
	if unverified.Reason != "" && unverified.Reason != Blocked {
		return unverified
	}
	problem := c.fetchImage(ctx, x, x.Newest().Digest)
	isDeleted := problem.isRefusal() && c.permissions.Refusals.Last(x.Ref().Repository()) == nil && !c.policy.ByCaller(x.Registry)
	if problem.Reason == NoRoom || isDeleted {
		c.records.retire(x, c.now())
	} else if d, _ := c.current(ctx, x); c.prefetches(x, d) && problem.Reason != Unavailable {
		problem = cmp.Or(problem, c.fetchImage(ctx, x, d))
	}
	return cmp.Or(unverified, problem)
}

func (p Problem) isRefusal() bool { return p.Reason == Withdrawn || p.Reason == Denied }

// verify makes the requests without which even a complete image would not be served in an outage.
func (c *completer) verify(ctx context.Context, x *Record) Problem {
	d, isUnverified := c.current(ctx, x)
	switch {
	case !isUnverified || c.isEvicted(x):
		return Problem{}
	case !c.options.HasPulls(x.Registry):
		return Problem{Reason: RateLimit}
	}
	_ = system.Sleep(ctx, fetchPause) // the request reports a cancellation
	if d.IsZero() {
		_, err := c.client.Find(ctx, background(x.Ref()))
		return ProblemOf(err)
	}
	return ProblemOf(c.client.Check(ctx, background(x.Ref().At(d))))
}

// fetchImage fetches what is missing of one version, one part at a time. The manifests come first, because they have the sizes.
func (c *completer) fetchImage(ctx context.Context, x *Record, version Digest) Problem {
	at := target{x.Ref().At(version), c.audienceOf(x)}
	wasComplete := x.Stored.Complete == version && x.Stored.Platforms == string(at.audience)
	fetched := map[Ref]bool{}
	for {
		s := c.inspect(ctx, []subject{{target: at, record: x}})[0]
		switch {
		case s.isComplete():
			return Problem{}
		case s.isUncertain:
			return Problem{Reason: MemberSilent}
		case wasComplete && s.needsDownload && c.expectsMembers(): // a restarting member probably has the rest
			return Problem{Reason: MemberSilent}
		case c.wasEvicted(x, s):
			return Problem{Reason: NoRoom}
		case s.isLazy:
			return Problem{Reason: Lazy}
		case !c.options.Complete() && !x.IsListed(c.now()): // whoever sends a list has asked for its images
			return Problem{Reason: CompletionOff}
		case c.plan().verdicts[x.Ref()] == noRoom:
			return Problem{Reason: NoRoom}
		case slices.ContainsFunc(s.missing, func(e Entry) bool { return fetched[e.in(at.image)] }):
			return Problem{Reason: NoRoom, Detail: "what was fetched could not be stored"}
		}
		if err := c.client.Check(ctx, background(at.image)); err != nil {
			return ProblemOf(err)
		}
		if slices.ContainsFunc(s.missing, isDocument) {
			s.missing = slices.DeleteFunc(s.missing, func(e Entry) bool { return !isDocument(e) })
		} else { // downloads come first, because they matter more in an outage than permissions
			downloads := slices.DeleteFunc(s.missing, func(e Entry) bool { return slices.Contains(s.lapsed, e) })
			s.missing = append(downloads, s.lapsed...)
		}
		for _, part := range s.missing {
			if !c.records.Find(x.Ref()).IsLive(c.now()) {
				return Problem{} // it was purged meanwhile
			}
			fetched[part.in(at.image)] = true
			problem := c.order(ctx, Order{Part: part.in(at.image), Size: part.Size})
			if problem.Reason == Withdrawn && part.isAttestation() {
				c.catalog.LeaveHint(danglingHint+part.in(at.image).String(), "yes")
			} else if problem.Reason != "" {
				return problem
			}
		}
	}
}
