// Package inuse keeps the images that a site runs ready for an outage of their registries.
//
// Requests (use.go) and lists (replace_list.go) become records, which all members of a cluster share. The owner of a repository adds what
// each image consists of (track.go, walk.go). From the records, their ranks (rank.go) and its budget, each member computes a plan
// (plan.go), which says for every image whether to keep it, to fetch what is missing, or that there is no room. Eviction (planner.go),
// completion (complete.go), second copies (standby.go) and the readiness report (assess.go) all follow that plan.
package inuse

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/internal/bounded"
	"github.com/tidepool-oci/tidepool/cache/internal/catalog"
	"github.com/tidepool-oci/tidepool/cache/internal/disk"
	"github.com/tidepool-oci/tidepool/cache/internal/fetch"
	"github.com/tidepool-oci/tidepool/cache/internal/hosted"
	"github.com/tidepool-oci/tidepool/cache/internal/keyed"
	"github.com/tidepool-oci/tidepool/cache/internal/permission"
	"github.com/tidepool-oci/tidepool/cache/internal/policy"
	"github.com/tidepool-oci/tidepool/cache/internal/store"
	"github.com/tidepool-oci/tidepool/cache/internal/waiting"
	"github.com/tidepool-oci/tidepool/cache/merge"
)

// Watcher is the part of Tracker that a server needs. The cache hands out only this, because every name that other programs can reach
// has to keep working.
type Watcher interface {
	Lists() (*keyed.List[*Record], *keyed.List[Failure])
	Report(ctx context.Context, maxAge time.Duration) (r Report, ok bool)
	RecheckAll()
	ReplaceList(ctx context.Context, list string, platforms []string, images [][]Ref, isComplete bool) (skipped, failed []error, left int)
	Answer(Question) Reply
	Fetch(context.Context, Order) Problem
}

// Tracker looks after the images in use of one cache. The methods that requests call do nothing on a nil Tracker.
type Tracker struct {
	options     Options
	placement   placement // nil outside a cluster
	client      Client
	policy      *policy.Policy
	store       *store.Store
	pins        *hosted.Store
	permissions *permission.Permissions
	fetcher     *fetch.Fetcher
	catalog     *catalog.Catalog
	planner     *Planner
	disk        *disk.Store
	now         func() time.Time
	log         *zap.Logger
	records     *List
	failures    *keyed.List[Failure]
	// If the file was corrupt, any image may have been listed. By this time, the lists have been sent again.
	doubtUntil time.Time
	restarted  time.Time // zero if it has started without records

	seen       bounded.Cooldowns[bounded.Fingerprint] // sightings that would tell nothing new
	ranged     bounded.Cooldowns[Digest]              // blobs whose hint was set lately
	fit, unfit bounded.Cooldowns[Ref]                 // images that the registry could, or could not, supply a moment ago
	wasUnfit   bounded.Cooldowns[Ref]                 // the same for longer, for dry runs
	lastTags   simplelru.LRUCache[clientRepo, tagUse] // of clients that are no runtimes, in case they go on to fetch a layer
	platforms  simplelru.LRUCache[string, string]     // by client
	ended      simplelru.LRUCache[Ref, time.Time]     // when a use last ended in a repository
	pulls      map[clientRepo]*pull                   // used only by track
	looks      merge.Group[look, state]
	probes     waiting.Group[Ref, struct{}]
	reports    reports

	wakeTracker chan struct{}
	wakeCopier  chan struct{}
	completers  *lanes
	confirmers  *lanes
	permitters  *lanes

	mu          sync.Mutex
	backlog     backlog
	tasks       map[Ref]task
	unconfirmed map[Ref]backoff // by repository
	unpermitted map[Ref]backoff // by image, see shared_parts.go
}

const (
	maxClients   = 1 << 13
	maxSightings = 1 << 14
	maxFailures  = 10_000
)

// Open reads the records from the data directory. Call Start before the first request.
func Open(h Host, o Options) *Tracker {
	u := &Tracker{
		options: o, policy: h.Policy, store: h.Store, pins: h.Pins, permissions: h.Permissions, fetcher: h.Fetcher,
		catalog: h.Store.Catalog, planner: h.Planner, disk: h.Store.Disk, now: h.Policy.Now, log: h.Log,
		seen: bounded.NewCooldowns[bounded.Fingerprint](maxSightings), ranged: bounded.NewCooldowns[Digest](maxSightings),
		fit: bounded.NewCooldowns[Ref](maxSightings), unfit: bounded.NewCooldowns[Ref](maxSightings),
		lastTags: bounded.NewLRU[clientRepo, tagUse](maxClients), platforms: bounded.NewLRU[string, string](maxClients),
		ended: bounded.NewLRU[Ref, time.Time](maxClients), pulls: map[clientRepo]*pull{},
		wakeTracker: make(chan struct{}, 1), wakeCopier: make(chan struct{}, 1), completers: newLanes(), confirmers: newLanes(),
		wasUnfit: bounded.NewCooldowns[Ref](maxSightings), backlog: newBacklog(), tasks: map[Ref]task{}, unconfirmed: map[Ref]backoff{},
		permitters: newLanes(), unpermitted: map[Ref]backoff{},
	}
	u.placement, _ = o.Peers.(placement)
	u.planner.placement = u.placement
	var err error
	if u.records, err = openList(u.disk.In("in-use.jsonl"), u.pins.EarliestNow(), u.recordChanged); err != nil {
		u.log.Error("cannot read all of the list of images in use: they count again from their next pull", zap.Error(err))
		u.doubtUntil = u.now().Add(24 * time.Hour)
	}
	if u.records.Len() > 0 {
		u.restarted = time.Now()
	}
	u.failures, _ = keyed.Open[Failure]("", nil) // without a file it cannot fail
	return u
}

// Start protects the recorded images before anything is evicted, and starts the background work, which ends with ctx.
func (u *Tracker) Start(ctx context.Context, client Client, background *sync.WaitGroup) {
	u.client = client
	if u.records.Len() > 0 {
		u.planner.Update(u.records.All(), u.now())
		u.RecheckAll()
	}
	background.Go(func() { u.track(ctx) })
	background.Go(func() { u.completers.run(ctx, u.dueTasks, u.complete) })
	background.Go(func() { u.confirmers.run(ctx, u.dueConfirmations, u.confirmAll) })
	background.Go(func() {
		keyed.KeepSaved(ctx, u.records.List, func() {}, func(err error) {
			u.log.Error("cannot save the state that is needed in an outage: a restart would lose the latest changes", zap.Error(err))
		})
	})
	if u.options.Peers != nil {
		background.Go(func() { u.permitters.run(ctx, u.duePermissions, u.fetchPermissions) })
	}
	if u.placement != nil {
		background.Go(func() { u.keepCopies(ctx) })
	}
}

// Close cancels the requests that outlive their clients.
func (u *Tracker) Close() {
	if u != nil {
		u.probes.Close()
		u.looks.Close()
		u.reports.making.Close()
	}
}

// Lists returns what all members have to share.
func (u *Tracker) Lists() (*keyed.List[*Record], *keyed.List[Failure]) {
	return u.records.List, u.failures
}

func (u *Tracker) plan() *plan { return u.planner.current.Load() }

// IsImportant reports whether an image is listed or in regular use.
func (u *Tracker) IsImportant(name Ref) bool {
	x := u.records.Find(name)
	return x != nil && x.class(u.now()).isImportant()
}

// IsActive reports whether an image is in use. A one-off stops being in use when it is evicted.
func (u *Tracker) IsActive(name Ref) bool {
	x := u.records.Find(name)
	return x.isActive(u.now()) && !u.isEvicted(x)
}

// isEvicted reports whether the plan has given up on an ordinary image.
func (u *Tracker) isEvicted(x *Record) bool {
	return x.class(u.now()) == ordinary && u.plan().verdicts[x.Ref()] == noRoom
}
