package inuse

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/disk"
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

// replan requests another pass of track.
func (t *Tracker) replan() { wake(t.changed) }

// recordChanged notes what follows from a change of a record, here or at another member.
func (t *Tracker) recordChanged(c change) {
	before := cmp.Or(c.before, &Record{})
	name := c.after.Ref()
	isOtherImage := before.Newest().Digest != c.after.Newest().Digest || before.Guess != c.after.Guess
	t.mu.Lock()
	defer t.mu.Unlock()
	if c.hasPlatforms {
		t.backlog.unchecked[name.Repository()] = true
	}
	if isOtherImage || before.isRetired() || !slices.EqualFunc(before.Listings, c.after.Listings, Listing.SaysSame) {
		t.backlog.unchecked[name] = true
		t.completer.queue.RetrySoon(name)
	}
	if c.after.isArtifact() && len(c.after.Stored.Parts) > len(before.Stored.Parts) { // a client has requested another file
		t.backlog.unchecked[name] = true
	}
	if !before.Confirmed.At.Equal(c.after.Confirmed.At) || !before.Stored.At.Equal(c.after.Stored.At) {
		t.backlog.unrenewed[name] = true
	}
	if c.before != nil && c.after.Uses > before.Uses {
		t.backlog.used[name] = true
	}
	if !c.after.hasOnlyBulkReads() && t.now().Sub(c.after.lastRequest()) < pullWindow {
		t.backlog.pulled[name] = true
	}
	t.replan()
}

// Recheck has a name checked again soon, or all names of a repository.
func (t *Tracker) Recheck(scope Ref) {
	if t == nil || !t.records.Has(scope) {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.backlog.unchecked[scope] = true
	t.replan()
}

// RecheckAll has all images checked again soon, and what has failed tried again. Call it when the members or the options have changed.
func (t *Tracker) RecheckAll() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.backlog.checkAll = true
	t.confirmer.queue.Forget(t.confirmer.queue.Keys()...)
	t.completer.queue.RetrySoon(t.completer.queue.Keys()...)
	t.replan()
}

// Resolved records that the registry has just returned a digest for a tag or a list.
func (t *Tracker) Resolved(name Ref, d Digest) {
	if t == nil {
		return
	}
	image, isAttached := content.AttachedTo(name.Tag)
	if isAttached || name.Kind == content.KindReferrers {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.backlog.attached[name.Repository().At(cmp.Or(image, name.Digest))] = true
		t.replan()
	} else if x := t.records.Find(name); x != nil && x.Newest().Digest != d {
		t.Recheck(name)
	}
}

// track keeps the records and the plan up to date, until ctx ends.
func (t *Tracker) track(ctx context.Context) {
	hourly := time.NewTicker(checkAllEvery)
	defer hourly.Stop()
	last := &plan{}
	for pause := settleTime; ; {
		all := false
		select {
		case <-t.changed:
		case <-t.disk.Pressure():
		case <-hourly.C:
			all = true
		case <-ctx.Done():
		}
		if system.Sleep(ctx, pause) != nil {
			return
		}
		t.observer.interpretSightings(ctx)
		t.records.prune(t.pins.EarliestNow())
		var renewed map[Ref]bool
		if t.disk.Scanned.Load() {
			renewed = t.checkBacklog(ctx, all)
		} else { // not all that is stored is known yet
			t.RecheckAll()
		}
		began := time.Now()
		t.planner.Update(t.records.All(), t.now())
		last = t.followPlan(last)
		pause = max(settleTime, min(pausesPerWork*time.Since(began), time.Minute))
		for name := range renewed { // after the plan, so that shareArrivals covers any part that is still missing
			t.replicator.schedulePermissions(t.records.Find(name))
		}
	}
}

// followPlan acts on the verdicts that differ from those of an earlier plan, and returns the current one.
func (t *Tracker) followPlan(before *plan) *plan {
	p := t.plan()
	for name, v := range p.verdicts {
		switch was := before.verdicts[name]; {
		case was == keep && v != keep:
			t.Recheck(name)
		case was == noRoom && v != noRoom:
			t.Recheck(name)
			t.completer.queue.RetrySoon(name)
		}
	}
	t.replicator.follow(before, p)
	t.completer.follow(p)
	t.confirmer.queue.Wake()
	return p
}

// checkBacklog works through the backlog, and returns the images whose permissions it has renewed.
func (t *Tracker) checkBacklog(ctx context.Context, all bool) (renewed map[Ref]bool) {
	t.mu.Lock()
	todo := t.backlog
	t.backlog = newBacklog()
	t.mu.Unlock()
	changed := t.changedRecords(todo)
	due := slices.Collect(maps.Keys(changed))
	if all || todo.checkAll {
		t.fallback.forgetFailures()
		due = t.records.All()
	}
	if todo.checkAll && t.placement != nil { // this member may have become the standby for copies that it had already
		for _, x := range due {
			todo.unrenewed[x.Ref()] = true
		}
	}
	for records := range slices.Chunk(t.owned(due), imagesAtOnce) {
		t.check(ctx, records, changed)
	}
	for name := range todo.unrenewed {
		t.confirmer.renew(t.records.Find(name))
	}
	for name := range todo.used { // a runtime's HEAD request reaches neither the layers nor the members that hold them
		for _, d := range cmp.Or(t.records.Find(name), &Record{}).Stored.currentParts() {
			t.disk.Touch(disk.Key{Digest: d})
		}
	}
	for name := range todo.pulled { // nor does a pull that another member has served from its local copies
		t.disk.EndProbation(cmp.Or(t.records.Find(name), &Record{}).Stored.currentParts())
	}
	return todo.unrenewed
}

// changedRecords returns the records whose images may consist of other parts now.
func (t *Tracker) changedRecords(todo backlog) recordSet {
	changed := recordSet{}
	repos := map[Ref]bool{}
	for scope := range todo.unchecked {
		if scope == scope.Repository() {
			repos[scope] = true
		} else {
			changed[t.records.Find(scope)] = struct{}{}
		}
	}
	for image := range todo.attached {
		repos[image.Repository()] = true
	}
	for repo := range repos {
		isAttached := func(d Digest) bool { return todo.attached[repo.At(d)] }
		for _, x := range t.records.In(repo) {
			if todo.unchecked[repo] || slices.ContainsFunc(x.Stored.Parts, isAttached) {
				changed[x] = struct{}{}
			}
		}
	}
	return changed
}

// check records what some images consist of, and makes a task of each that is incomplete.
func (t *Tracker) check(ctx context.Context, records []*Record, changed recordSet) {
	subjects := make([]subject, len(records))
	for i, x := range records {
		_, hasChanged := changed[x]
		at := target{x.Ref().At(x.Newest().Digest), t.audienceOf(x)}
		mayHaveGrown := hasChanged || x.isArtifact()
		subjects[i] = subject{target: at, record: x, asRecorded: !mayHaveGrown && x.class(t.now()) == ordinary}
	}
	for i, s := range t.inspect(ctx, subjects) {
		x := records[i]
		if ctx.Err() != nil {
			return
		}
		next := storedOf(x, string(subjects[i].audience), s)
		current, isUnverified := t.current(ctx, x)
		isDone := s.isComplete() && !isUnverified
		if t.prefetches(x, current) && !isUnverified {
			ahead := t.inspect(ctx, []subject{{target: target{x.Ref().At(current), subjects[i].audience}, record: x}})[0]
			next = next.with(ahead)
			isDone = isDone && ahead.isComplete()
		}
		if !next.saysSame(x.Stored) {
			next.At = later(t.now(), x.Stored.At.Add(1)).UTC()
			t.records.amend(x, func(record *Record) { record.Stored = next })
		}
		if isDone {
			t.completer.cancel(x.Ref())
		} else {
			t.completer.schedule(x)
		}
	}
}
