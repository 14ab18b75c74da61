package claims

import (
	"context"
	"maps"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// claim is what a member knows of the claims to one repository. It is in memory only: a member that has forgotten it rejects entries, and
// their sender claims again.
type claim struct {
	repo      content.Ref
	turn      lock // held while this member claims the repository or changes it
	storing   lock // held while entries are stored under the granted claim, and to grant another one
	renewing  lock // held while the replicas are asked to confirm the claim
	repairing lock // held by a repair, which takes turn only for moments

	hasEntries atomic.Bool // this member has entries of the repository, or is about to get them
	grantedSum uint64      // of the versions here when the last claim was granted; guarded by storing
	users      int         // guarded by table.mu, like used
	used       time.Time

	mu      sync.Mutex           // guards the next fields; locked only briefly
	granted uint64               // the highest number that this member has granted
	refused uint64               // the highest number that others had granted
	leases  map[string]time.Time // until when members may answer because of this one
	after   time.Time            // no entry is later, not even one that was only tried
	holding *holding             // nil: this member is not the holder
	until   time.Time            // the end of its own lease
}

// lock is a mutex for which a request waits only as long as its context lasts.
type lock chan struct{}

func newLock() lock { return make(lock, 1) }

func (l lock) acquire(ctx context.Context) error {
	select {
	case l <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (l lock) release() { <-l }

// Clients can ask for any number of repositories that do not exist. So at most maxEmpty claims without entries are kept, for emptyTTL.
const maxEmpty, emptyTTL = 4096, 10 * time.Minute

// table has a member's claims.
type table struct {
	mu    sync.Mutex
	kept  map[content.Ref]*claim                  // those in use, and those with entries
	empty simplelru.LRUCache[content.Ref, *claim] // the others
	// unknownLeases is until when members may answer because of claims that were forgotten.
	unknownLeases time.Time
}

func (t *table) init() {
	t.kept = map[content.Ref]*claim{}
	t.empty, _ = simplelru.NewLRU[content.Ref, *claim](maxEmpty+1, nil) // fails only for a size below 1
}

// use returns what is known of the claims to a repository. It is not forgotten until done is called.
func (c *Claims) use(repo content.Ref) (x *claim, done func()) {
	<-c.opened
	t, repo := &c.table, repo.Repository()
	t.mu.Lock()
	defer t.mu.Unlock()
	if x = t.kept[repo]; x == nil {
		if x, _ = t.empty.Peek(repo); x == nil {
			// The names are cloned, because they may be slices of a request's whole header.
			repo.Registry, repo.Repo = strings.Clone(repo.Registry), strings.Clone(repo.Repo)
			x = &claim{repo: repo, turn: newLock(), storing: newLock(), renewing: newLock(), repairing: newLock()}
		}
		t.empty.Remove(repo)
		t.kept[x.repo] = x
	}
	x.users++
	return x, func() { t.release(x) }
}

func (t *table) release(x *claim) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if x.users--; x.users == 0 && !x.hasEntries.Load() {
		x.used = time.Now()
		delete(t.kept, x.repo)
		t.empty.Add(x.repo, x)
		t.trim()
	}
}

// expire forgets the claims without entries that were not used for long.
func (t *table) expire() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.trim()
}

// trim forgets the claims without entries that are too old or too many. t.mu is held.
func (t *table) trim() {
	for {
		_, x, ok := t.empty.GetOldest()
		if !ok || t.empty.Len() <= maxEmpty && time.Since(x.used) < emptyTTL {
			return
		}
		t.empty.RemoveOldest()
		t.unknownLeases = system.Later(t.unknownLeases, x.used.Add(leaseTime))
	}
}

// unknownLease returns how long any member may still answer because of a claim that was forgotten.
func (t *table) unknownLease() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	return time.Until(t.unknownLeases)
}

// lease records that a member may answer for leaseTime from now on. x.mu is held.
func (x *claim) lease(member string) {
	maps.DeleteFunc(x.leases, func(_ string, until time.Time) bool { return time.Now().After(until) })
	if x.leases == nil {
		x.leases = map[string]time.Time{}
	}
	x.leases[member] = time.Now().Add(leaseTime)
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
	x.after = system.Later(x.after, at)
}

// nextTime returns a time after all entries. Two holders whose clocks are behind do not get the same.
func (x *claim) nextTime() time.Time {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.after.Add(time.Nanosecond + rand.N(100*time.Microsecond))
}
