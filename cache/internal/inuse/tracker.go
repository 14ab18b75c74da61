// Package inuse keeps the images that a site runs ready for an outage of their registries.
//
// Each image in use has a Record, which all members of a cluster share. The owner of its repository adds what the image consists of
// (check.go). From the records, their ranks (rank.go) and its disk budget, each member computes a plan (plan.go), which says for every image
// whether to keep it, to fetch what is missing, or that there is no room. Eviction follows that plan (planner.go).
// Charts and other artifacts count as images, with the differences in artifacts.go.
//
// The Tracker maintains the records and the plan. Each other job has a worker, which gets an inspector and callbacks, but never the Tracker:
//
//   - observer turns clients' requests into records, and listKeeper does the same for named lists;
//   - completer fetches missing parts;
//   - confirmer renews permissions before an outage needs them;
//   - replicator keeps second copies in a cluster;
//   - fallback chooses an earlier image if the current one cannot be pulled;
//   - reporter evaluates which images would survive an outage.
package inuse

import (
	"context"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/base/keyed"
	"github.com/tidepool-oci/tidepool/cache/base/system"
)

// Tracker looks after the images in use of one cache. The methods that requests call do nothing on a nil Tracker.
type Tracker struct {
	*inspector
	observer   *observer
	lists      *listKeeper
	completer  *completer
	confirmer  *confirmer
	replicator *replicator
	fallback   *fallback
	reporter   *reporter

	// If the file was corrupt, any image may have been listed. By this time, the lists have been sent again.
	doubtUntil time.Time

	changed chan struct{} // signals that another pass is needed
	mu      sync.Mutex
	backlog backlog
}

// Open reads the records from the data directory. Call Start before the first request.
func Open(h Host, o Options) *Tracker {
	t := &Tracker{changed: make(chan struct{}, 1), backlog: newBacklog()}
	records, err := openList(h.Store.Disk.In("in-use.jsonl"), h.Pins.EarliestNow(), h.Log, t.recordChanged)
	if err != nil {
		h.Log.Error("cannot read all of the list of images in use: they count again from their next pull", zap.Error(err))
		t.doubtUntil = h.Policy.Now().Add(24 * time.Hour)
	}
	t.inspector = newInspector(h, o, records)
	t.observer = newObserver(t.inspector, t.replan)
	t.lists = &listKeeper{t.inspector}
	t.completer = newCompleter(t.inspector, t.Recheck, t.replan)
	t.confirmer = &confirmer{inspector: t.inspector, recheck: t.Recheck, queue: newQueue()}
	t.replicator = newReplicator(t.inspector, t.replan)
	t.fallback = newFallback(t.inspector)
	t.reporter = &reporter{inspector: t.inspector, recheck: t.Recheck, taskOf: t.completer.taskOf}
	return t
}

// Start protects the recorded images before anything is evicted, and starts the background work, which ends with ctx.
func (t *Tracker) Start(ctx context.Context, client Client, background *system.Workers) {
	t.client = client
	if t.records.Len() > 0 {
		t.planner.Update(t.records.All(), t.now())
		t.RecheckAll()
	}
	background.Go(func() { t.track(ctx) })
	background.Go(func() { t.completer.run(ctx) })
	background.Go(func() { t.confirmer.run(ctx) })
	background.Go(func() {
		keyed.KeepSaved(ctx, t.records.List, func() {}, func(err error) {
			t.log.Error("cannot save the state that is needed in an outage: a restart would lose the latest changes", zap.Error(err))
		})
	})
	if t.options.Peers != nil {
		background.Go(func() { t.replicator.fetchPermissions(ctx) })
	}
	if t.placement != nil {
		background.Go(func() { t.replicator.keepCopies(ctx) })
	}
}

// Close cancels the requests that outlive their clients.
func (t *Tracker) Close() {
	if t != nil {
		t.fallback.probes.Close()
		t.fallback.controls.Close()
		t.fallback.inspections.Close()
		t.reporter.making.Close()
	}
}

// Lists returns what all members have to share.
func (t *Tracker) Lists() (*keyed.List[*Record], *keyed.List[Failure]) {
	return t.records.List, t.fallback.failures
}
