package inuse

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/disk"
	"github.com/tidepool-oci/tidepool/cache/system"
)

const (
	// settleTime is how long changes are collected. The requests of one pull then count together.
	settleTime = 2 * time.Second

	// checkAllEvery is how often all images are checked without a cause. That finds corrupt files, and evictions at other members.
	checkAllEvery = time.Hour

	// Work that grows with the number of images is followed by a pause of this many times its duration.
	pausesPerWork = 50

	// pullWindow is how long after a pull the image's parts may take to be recorded and to reach all members.
	pullWindow = 10 * time.Minute

	// imagesAtOnce limits the memory of a check.
	imagesAtOnce = 500
)

// backlog is the work for the tracker's next pass.
type backlog struct {
	sightings []sighted
	unchecked map[Ref]bool // names, or whole repositories
	attached  map[Ref]bool // manifests for which a signature or a referrers list was fetched
	unrenewed map[Ref]bool
	used      map[Ref]bool
	pulled    map[Ref]bool // just now, and not by a bulk client
	checkAll  bool
}

func newBacklog() backlog {
	return backlog{unchecked: map[Ref]bool{}, attached: map[Ref]bool{}, unrenewed: map[Ref]bool{}, used: map[Ref]bool{},
		pulled: map[Ref]bool{}}
}

// recordChanged notes what follows from a change of a record, here or at another member.
func (u *Tracker) recordChanged(c change) {
	before := cmp.Or(c.before, &Record{})
	name := c.after.Ref()
	isOtherImage := before.Newest().Digest != c.after.Newest().Digest || before.Guess != c.after.Guess
	u.mu.Lock()
	defer u.mu.Unlock()
	if c.hasPlatforms {
		u.backlog.unchecked[name.Repository()] = true
	}
	if isOtherImage || before.isRetired() || !slices.EqualFunc(before.Listings, c.after.Listings, Listing.SaysSame) {
		u.backlog.unchecked[name] = true
		u.retrySoon(name)
	}
	if !before.Confirmed.At.Equal(c.after.Confirmed.At) || !before.Stored.At.Equal(c.after.Stored.At) {
		u.backlog.unrenewed[name] = true
	}
	if c.before != nil && c.after.Uses > before.Uses {
		u.backlog.used[name] = true
	}
	if !c.after.hasOnlyBulkReads() && u.now().Sub(c.after.lastRequest()) < pullWindow {
		u.backlog.pulled[name] = true
	}
	wake(u.wakeTracker)
}

// Recheck has a name checked again soon, or all names of a repository.
func (u *Tracker) Recheck(scope Ref) {
	if u == nil || !u.records.Has(scope) {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.backlog.unchecked[scope] = true
	wake(u.wakeTracker)
}

// RecheckAll has all images checked again soon, and what has failed tried again. Call it when the members or the options have changed.
func (u *Tracker) RecheckAll() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.backlog.checkAll = true
	clear(u.unconfirmed)
	for name := range u.tasks {
		u.retrySoon(name)
	}
	wake(u.wakeTracker)
}

// Resolved records that the registry has just returned a digest for a tag or a list.
func (u *Tracker) Resolved(name Ref, d Digest) {
	if u == nil {
		return
	}
	image, isAttached := content.AttachedTo(name.Tag)
	if isAttached || name.Kind == content.KindReferrers {
		u.mu.Lock()
		defer u.mu.Unlock()
		u.backlog.attached[name.Repository().At(cmp.Or(image, name.Digest))] = true
		wake(u.wakeTracker)
	} else if x := u.records.Find(name); x != nil && x.Newest().Digest != d {
		u.Recheck(name)
	}
}

// track keeps the records and the plan up to date, until ctx ends.
func (u *Tracker) track(ctx context.Context) {
	hourly := time.NewTicker(checkAllEvery)
	defer hourly.Stop()
	last := &plan{}
	for pause := settleTime; ; {
		all := false
		select {
		case <-u.wakeTracker:
		case <-u.disk.Pressure():
		case <-hourly.C:
			all = true
		case <-ctx.Done():
		}
		if system.Sleep(ctx, pause) != nil {
			return
		}
		u.interpretSightings(ctx)
		u.records.prune(u.pins.EarliestNow())
		var renewed map[Ref]bool
		if u.disk.Scanned.Load() {
			renewed = u.checkBacklog(ctx, all)
		} else { // not all that is stored is known yet
			u.RecheckAll()
		}
		began := time.Now()
		u.planner.Update(u.records.All(), u.now())
		last = u.followPlan(last)
		pause = max(settleTime, min(pausesPerWork*time.Since(began), time.Minute))
		for name := range renewed { // after the plan, so that shareArrivals covers any part that is still missing
			u.schedulePermissions(u.records.Find(name))
		}
	}
}

// followPlan acts on the verdicts that differ from those of an earlier plan, and returns the current one.
func (u *Tracker) followPlan(before *plan) *plan {
	p := u.plan()
	u.dropTasks(p)
	for name, v := range p.verdicts {
		switch was := before.verdicts[name]; {
		case was == keep && v != keep:
			u.Recheck(name)
		case was == noRoom && v != noRoom:
			u.Recheck(name)
			u.mu.Lock()
			u.retrySoon(name)
			u.mu.Unlock()
		}
	}
	u.shareArrivals(before)
	wake(u.completers.wake)
	wake(u.confirmers.wake)
	if len(p.copies) > 0 {
		wake(u.wakeCopier)
	}
	return p
}

// checkBacklog works through the backlog, and returns the images whose permissions it has renewed.
func (u *Tracker) checkBacklog(ctx context.Context, all bool) (renewed map[Ref]bool) {
	u.mu.Lock()
	todo := u.backlog
	u.backlog = newBacklog()
	u.backlog.sightings = todo.sightings
	u.mu.Unlock()
	changed := u.changedRecords(todo)
	due := slices.Collect(maps.Keys(changed))
	if all || todo.checkAll {
		u.forgetFailures()
		due = u.records.All()
	}
	if todo.checkAll && u.placement != nil { // this member may have become the standby for copies that it had already
		for _, x := range due {
			todo.unrenewed[x.Ref()] = true
		}
	}
	for records := range slices.Chunk(u.owned(due), imagesAtOnce) {
		u.check(ctx, records, changed)
	}
	for name := range todo.unrenewed {
		u.renew(u.records.Find(name))
	}
	for name := range todo.used { // a runtime's HEAD request reaches neither the layers nor the members that hold them
		for _, d := range cmp.Or(u.records.Find(name), &Record{}).Stored.currentParts() {
			u.disk.Touch(disk.Key{Digest: d})
		}
	}
	for name := range todo.pulled { // nor does a pull that another member has served from its local copies
		u.disk.EndProbation(cmp.Or(u.records.Find(name), &Record{}).Stored.currentParts())
	}
	return todo.unrenewed
}

// changedRecords returns the records whose images may consist of other parts now.
func (u *Tracker) changedRecords(todo backlog) recordSet {
	changed := recordSet{}
	repos := map[Ref]bool{}
	for scope := range todo.unchecked {
		if scope == scope.Repository() {
			repos[scope] = true
		} else {
			changed[u.records.Find(scope)] = struct{}{}
		}
	}
	for image := range todo.attached {
		repos[image.Repository()] = true
	}
	for repo := range repos {
		isAttached := func(d Digest) bool { return todo.attached[repo.At(d)] }
		for _, x := range u.records.In(repo) {
			if todo.unchecked[repo] || slices.ContainsFunc(x.Stored.Parts, isAttached) {
				changed[x] = struct{}{}
			}
		}
	}
	return changed
}

// looksAfter reports whether an image is in use, and this member is responsible for it.
func (u *Tracker) looksAfter(x *Record) bool {
	isOwn := x.isActive(u.now()) && u.owns(x.Ref())
	return isOwn && u.isTracked(x) && !u.isOnlyForCallers(x.Registry)
}

// owned filters records by looksAfter, in place.
func (u *Tracker) owned(records []*Record) []*Record {
	return slices.DeleteFunc(records, func(x *Record) bool { return !u.looksAfter(x) })
}

// check records what some images consist of, and makes a task of each that is incomplete.
func (u *Tracker) check(ctx context.Context, records []*Record, changed recordSet) {
	subjects := make([]subject, len(records))
	for i, x := range records {
		_, hasChanged := changed[x]
		at := look{x.Ref().At(x.Newest().Digest), u.audienceOf(x)}
		subjects[i] = subject{look: at, record: x, asRecorded: !hasChanged && x.class(u.now()) == ordinary}
	}
	for i, s := range u.inspect(ctx, subjects) {
		x := records[i]
		if ctx.Err() != nil {
			return
		}
		next := storedOf(x, string(subjects[i].audience), s)
		current, isUnverified := u.current(ctx, x)
		isDone := s.isComplete() && !isUnverified
		if u.prefetches(x, current) && !isUnverified {
			ahead := u.inspect(ctx, []subject{{look: look{x.Ref().At(current), subjects[i].audience}, record: x}})[0]
			next = next.with(ahead)
			isDone = isDone && ahead.isComplete()
		}
		if !next.saysSame(x.Stored) {
			next.At = later(u.now(), x.Stored.At.Add(1)).UTC()
			u.amend(x, func(record *Record) { record.Stored = next })
		}
		u.schedule(x, isDone)
	}
}

// current returns the digest that a name would resolve to in an outage, before any fallback; zero: none. isUnverified says that a request
// has to be made first, for its signature or for the permission of anonymous clients.
func (u *Tracker) current(ctx context.Context, x *Record) (d Digest, isUnverified bool) {
	a, err := u.client.Preview(ctx, Request{Ref: x.Ref(), DryRun: content.InOutage})
	switch {
	case err == nil:
		return a.Digest, false
	case errors.Is(err, content.ErrNotHeld), errors.Is(err, content.ErrUnsigned) && x.class(u.now()).isImportant(): // it may be signed later
		return a.Digest, true
	}
	return d, content.IsUnreachable(err) && u.policy.ByCaller(x.Registry)
}

// prefetches reports whether a digest is fetched because a tag in use has moved to it.
func (u *Tracker) prefetches(x *Record, d Digest) bool {
	return !d.IsZero() && d != x.Newest().Digest && u.options.Prefetch()
}
