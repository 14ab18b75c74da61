package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster/internal/roster"
)

// One member at a time answers for the pushed content of a repository: its holder, which has claimed it from all others. The ring says who
// should do that, so that requests meet, but nothing relies on it. docs/decisions.md has the reasons.
//
//   - A claim has a number. A member grants it if it has granted no higher one, and from then on takes entries only under this number
//     (claim_grant.go). The holder merges what all of them have, and brings its replicas to the same state (claim_take.go).
//   - A change is stored at the replicas, and then at the holder (claim_change.go). A claim without some members still reaches one of these,
//     which has the change or refuses it from then on. Package roster says how many may be missing.
//   - The holder answers pulls for leaseTime after its replicas have confirmed the claim. Whoever claims without it waits for that time.
//   - Layers follow their entries (claim_layers.go), and repositories follow the ring (claim_repair.go).

// ClaimOptions configure Claims. All but the last three are required.
type ClaimOptions struct {
	Copies  *Copies                    // with its Router and Changed
	Count   int                        // how many members keep each pushed image
	Hosted  func(registry string) bool // a registry has only what was pushed to the members
	Takes   func(registry string) bool // a registry takes pushes now
	Expects bool                       // the configuration has such a registry
	// Announce tells the other members that something was pushed here, or deleted. Until any member says so, or expects it, a cluster
	// spends nothing on claims.
	Announce func()

	InBucket func(registry string) bool // a registry needs no claims, because a bucket has what is pushed to it
	Seeking  func() bool                // this member may not have found the others yet: see Members.Seeking
	Log      *zap.Logger
}

// Claims make the members of a cluster answer for pushed content as one registry does. It is a cache.Claims and a proxy.Members.
type Claims struct {
	o      ClaimOptions
	router *Router
	log    *zap.Logger

	opened  chan struct{} // closed when the next fields are set
	ends    context.Context
	began   time.Time
	store   *cache.Cache
	replica *cache.Replica
	roster  *roster.Roster

	active   atomic.Bool              // something may have been pushed to the cluster
	seen     atomic.Pointer[seenView] // see look
	wake     chan struct{}            // has followMembers look at the members again
	compared chan struct{}            // closed after the first comparison with members of earlier versions
	running  sync.WaitGroup           // what Run waits for
	older    atomic.Uint64            // how often members of earlier versions have come or gone
	lowered  atomic.Uint64            // how often entries were stored with too few copies

	mu       sync.Mutex // guards the next fields; locked only briefly
	repos    map[content.Ref]*claim
	dirty    map[content.Ref]bool // repositories whose entries or layers may not be where they belong
	storing  int                  // changes under way that count on this member's disk
	draining bool                 // this member's disk does not count as a copy any more
	stays    bool                 // it has the only copy of something that was stored while it drained
}

// NewClaims returns the claims of a member, and has its Router and Copies use them. Open must be called next.
func NewClaims(o ClaimOptions) *Claims {
	c := &Claims{
		o: o, router: o.Copies.Router, log: orNop(o.Log), opened: make(chan struct{}), wake: make(chan struct{}, 1),
		compared: make(chan struct{}), repos: map[content.Ref]*claim{}, dirty: map[content.Ref]bool{},
	}
	c.router.claims = c
	return c
}

// Open reads what this member knew of the others. store has c as its Claims. The background work ends with ctx.
func (c *Claims) Open(ctx context.Context, store *cache.Cache) {
	defer close(c.opened)
	c.ends, c.began, c.store, c.replica = ctx, time.Now(), store, store.Replica()
	v := c.router.View()
	r, existed, err := roster.Open(c.replica, v.Self, v.Members[v.Self].Addr, func() roster.Record {
		if c.replica.Empty() {
			return roster.Record{Copies: c.o.Count}
		}
		c.active.Store(true)
		return roster.Record{Copies: 1, Apart: roster.Span{To: time.Now()}} // it was no member, or of an earlier version
	})
	if err != nil {
		c.log.Error("cannot read the list of members in the data directory; the others take this one for a new member", zap.Error(err))
	}
	c.roster = r
	if existed || c.o.Expects {
		c.active.Store(true)
	}
}

// Run keeps the list of members, and moves pushed content to where it belongs, until the context of Open ends.
func (c *Claims) Run() {
	c.running.Go(func() { c.compareLoop(c.ends) })
	c.running.Go(func() { c.repairLoop(c.ends) })
	c.followMembers(c.ends)
	c.running.Wait()
}

// seenView is what follows from a View.
type seenView struct {
	view  *View
	older bool // a member runs an earlier version
}

// look notes what the current view says of pushes and earlier versions.
func (c *Claims) look() *seenView {
	v, last := c.router.View(), c.seen.Load()
	if last != nil && last.view == v {
		return last
	}
	now := &seenView{view: v}
	for name, m := range v.Members {
		now.older = now.older || !m.Claims && name != v.Self
		if m.Pushes {
			c.activate()
		}
	}
	if c.seen.CompareAndSwap(last, now) && now.older != (last != nil && last.older) {
		c.older.Add(1)
	}
	return now
}

func (c *Claims) activate() {
	if !c.active.Swap(true) {
		signal(c.wake)
	}
}

// Decides reports whether claims decide about a registry. While members of an earlier version run, none does: they would not ask.
func (c *Claims) Decides(registry string) bool {
	return c != nil && !c.look().older && (c.o.InBucket == nil || !c.o.InBucket(registry))
}

// mayHavePushes reports whether claims know of content that was pushed under the name of a registry that has content of its own.
func (c *Claims) mayHavePushes(registry string) bool {
	return c.Decides(registry) && c.active.Load() && c.o.Takes(registry)
}

const (
	// leaseTime is shorter than it takes to find a member silent and have the next one find that too. So few claims wait for it.
	leaseTime = 2 * time.Second
	// claimTimeout is how long a request may take. Clients wait for 30 seconds.
	claimTimeout = 20 * time.Second
	// maxClaims is the number of repositories above which those that were not used for idleClaim are forgotten.
	maxClaims, idleClaim = 100_000, time.Minute
)

// claim is what a member knows of the claims to one repository. It is in memory only: a member that has forgotten it refuses entries, and
// their sender claims again.
type claim struct {
	repo     content.Ref
	turn     lock // held while this member claims the repository or changes it
	storing  lock // held while entries are decided or stored under the granted claim, and to grant another one
	renewing lock // held while the replicas are asked to confirm the claim

	grantedSum uint64    // of the versions here when the last claim was granted; guarded by storing
	used       time.Time // guarded by Claims.mu

	mu      sync.Mutex           // guards the next fields; locked only briefly
	granted uint64               // the highest number that this member has granted
	refused uint64               // the highest number that others had granted
	leases  map[string]time.Time // until when members may answer because of this one
	after   time.Time            // no entry is later, not even one that was only tried
	holding *holding             // nil: this member is not the holder
	until   time.Time            // the end of its own lease
}

// holding is a claim that this member has got. It does not change.
type holding struct {
	number   uint64
	epoch    uint64
	replicas []Member
	copies   int      // how many members keep the entries
	draining bool     // this member is none of them
	holders  []Member // that had entries, and so may have layers
}

// lock is a mutex for which a request waits only as long as its context lasts.
type lock chan struct{}

func (l lock) acquire(ctx context.Context) error {
	select {
	case l <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (l lock) release() { <-l }

// of returns what is known of the claims to a repository.
func (c *Claims) of(repo content.Ref) *claim {
	<-c.opened
	repo = repo.Repository()
	c.mu.Lock()
	defer c.mu.Unlock()
	x := c.repos[repo]
	if x == nil {
		x = &claim{repo: repo, turn: make(lock, 1), storing: make(lock, 1), renewing: make(lock, 1)}
		c.repos[repo] = x
	}
	x.used = time.Now()
	return x
}

// forgetIdle limits the memory that clients can use by asking for repositories.
func (c *Claims) forgetIdle() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for repo, x := range c.repos {
		if len(c.repos) <= maxClaims {
			return
		}
		if time.Since(x.used) > idleClaim {
			delete(c.repos, repo)
		}
	}
}

func (c *Claims) epoch() uint64 { return c.roster.Epoch() + c.older.Load() }

// holding returns this member's claim, if it has one that still counts. leased reports whether it may answer without asking its replicas.
func (c *Claims) holding(x *claim) (h *holding, leased bool) {
	x.mu.Lock()
	h, until := x.holding, x.until
	x.mu.Unlock()
	if h == nil {
		return nil, false
	}
	own, expired := c.roster.Self(), !time.Now().Before(until)
	if h.epoch != c.epoch() || h.copies < own.Copies || h.draining != c.isDraining() || h.copies < c.o.Count && expired {
		return nil, false // with too few copies it claims again, because more members may be there by now
	}
	return h, !own.IsGone() && (!expired || len(h.replicas) == 0) // without replicas, nobody claims without this member
}

// drop ends this member's claim, unless it has a newer one.
func (x *claim) drop(h *holding) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.holding == h {
		x.holding = nil
	}
}

// noteTime records the time of an entry.
func (x *claim) noteTime(at time.Time) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.after = later(x.after, at)
}

// nextTime returns a time after all entries. Two holders whose clocks are behind do not get the same.
func (x *claim) nextTime() time.Time {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.after.Add(time.Nanosecond + rand.N(100*time.Microsecond))
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// Await returns when this member may answer for a repository. The error is content.ErrMembersMissing if it may not.
func (c *Claims) Await(ctx context.Context, repo content.Ref) error {
	if !c.Decides(repo.Registry) || !c.active.Load() {
		return nil
	}
	x := c.of(repo)
	if _, leased := c.holding(x); leased {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()
	_, err := c.hold(ctx, x, time.Now())
	return err
}

// hold returns this member's claim once its replicas have confirmed it. It claims the repository if it has to, for a request that began
// at a time.
func (c *Claims) hold(ctx context.Context, x *claim, began time.Time) (*holding, error) {
	if h := c.confirmed(ctx, x); h != nil {
		return h, nil
	}
	if err := x.turn.acquire(ctx); err != nil {
		return nil, unclaimed(err)
	}
	defer x.turn.release()
	return c.holdInTurn(ctx, x, began)
}

func (c *Claims) holdInTurn(ctx context.Context, x *claim, began time.Time) (*holding, error) {
	if h := c.confirmed(ctx, x); h != nil {
		return h, nil
	}
	return c.take(ctx, x, began)
}

// confirmed returns this member's claim if it has one, and renews its lease if that is over.
func (c *Claims) confirmed(ctx context.Context, x *claim) *holding {
	if h, leased := c.holding(x); h == nil || leased {
		return h
	}
	if x.renewing.acquire(ctx) != nil {
		return nil
	}
	defer x.renewing.release()
	h, leased := c.holding(x)
	if h == nil || leased {
		return h
	}
	if slices.ContainsFunc(h.replicas, func(m Member) bool { return c.roster.IsAbsent(m.Name) }) {
		return nil // nobody waits for it again; the claim still counts if it comes back before another one succeeds
	}
	if _, err := c.send(ctx, x, h, cache.Entries{}, false); err != nil {
		if ctx.Err() == nil {
			x.drop(h)
		}
		return nil
	}
	return h
}

// Learn is Await for a repository that its registry has too. That registry answers if the claim fails.
func (c *Claims) Learn(ctx context.Context, repo content.Ref) {
	if !c.mayHavePushes(repo.Registry) || !c.Owns(repo) {
		return
	}
	x := c.of(repo)
	if h, _ := c.holding(x); h == nil {
		ctx, cancel := context.WithTimeout(ctx, claimTimeout)
		defer cancel()
		_, _ = c.hold(ctx, x, time.Time{}) // it waits for no missing member
	}
}

// Owns reports whether this member is the one that should answer for a repository.
func (c *Claims) Owns(repo content.Ref) bool {
	order := c.Order(repo)
	return len(order) == 0 || order[0] == c.Self()
}

// unclaimed returns the error for a request that got no claim.
func unclaimed(err error) error {
	if errors.Is(err, content.ErrMembersMissing) {
		return err
	}
	return fmt.Errorf("this member could not learn what the other members have of the repository: %v: %w", err, content.ErrMembersMissing)
}
