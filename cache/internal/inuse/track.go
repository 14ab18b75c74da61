package inuse

import (
	"cmp"
	"context"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/internal/disk"
)

const (
	// settleTime is how long changes are collected. The requests of one pull then count together.
	settleTime = 2 * time.Second

	// checkAllEvery is how often all images are checked without a cause. That finds corrupt files, and evictions at other members.
	checkAllEvery = time.Hour

	// Work that grows with the number of images is followed by a pause of this many times its duration.
	pausesPerWork = 50
)

// replan requests another pass of track.
func (t *Tracker) replan() { system.Wake(t.changed) }

// track keeps the records and the plan up to date, until ctx ends. Each pass turns the latest requests into records, processes the
// backlog (backlog.go), makes a new plan, and tells the workers what has changed in it.
func (t *Tracker) track(ctx context.Context) {
	hourly := time.NewTicker(checkAllEvery)
	defer hourly.Stop()
	lastPlan := &plan{}
	pause := settleTime
	for {
		isHourly := false
		select {
		case <-t.changed:
		case <-t.disk.Pressure():
		case <-hourly.C:
			isHourly = true
		case <-ctx.Done():
		}
		if system.Sleep(ctx, pause) != nil {
			return
		}

		t.observer.interpretSightings(ctx)
		t.records.prune(t.pins.EarliestNow())

		var todo backlog
		if t.disk.Scanned.Load() {
			todo = t.takeBacklog()
			t.processBacklog(ctx, todo, isHourly)
		} else { // not all that is stored is known yet, so the backlog waits for a later pass
			t.RecheckAll()
		}

		began := time.Now()
		t.planner.Update(t.records.All(), t.now())
		lastPlan = t.followPlan(lastPlan)
		pause = max(settleTime, min(pausesPerWork*time.Since(began), time.Minute))

		// Other members supply the permissions that renewing has not. This follows the plan, so that shareArrivals covers any part that
		// is still missing.
		for name := range todo.toRenew {
			t.replicator.schedulePermissions(t.records.Find(name))
		}
	}
}

// processBacklog does the work that has collected since the last pass.
func (t *Tracker) processBacklog(ctx context.Context, todo backlog, isHourly bool) {
	checksAll := isHourly || todo.checkAll
	if checksAll {
		t.fallback.forgetFailures()
	}
	t.checkImages(ctx, t.changedRecords(todo), checksAll)
	t.renewPermissions(todo.toRenew)
	t.touchParts(todo.toTouch)
	t.endProbation(todo.toEndProbation)
}

// renewPermissions applies the confirmations that the images' owners have obtained to this member's permissions.
func (t *Tracker) renewPermissions(images map[Ref]bool) {
	for name := range images {
		t.confirmer.renew(t.records.Find(name))
	}
}

// touchParts counts a use of all parts of some images. Eviction would miss it, because a runtime's HEAD request reaches neither the layers
// nor the members that hold them.
func (t *Tracker) touchParts(images map[Ref]bool) {
	for name := range images {
		for _, d := range t.currentPartsOf(name) {
			t.disk.Touch(disk.Key{Digest: d})
		}
	}
}

// endProbation ends the probation of the layers of some images. The pull itself does not if another member serves it from its local copies.
func (t *Tracker) endProbation(images map[Ref]bool) {
	for name := range images {
		t.disk.EndProbation(t.currentPartsOf(name))
	}
}

func (t *Tracker) currentPartsOf(name Ref) []Digest {
	return cmp.Or(t.records.Find(name), &Record{}).Stored.currentParts()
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
