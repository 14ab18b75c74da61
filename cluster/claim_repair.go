package cluster

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/system"
	"github.com/tidepool-oci/tidepool/cluster/internal/roster"
)

// A repair brings all entries and layers of a repository to the members that own it. Only then do others forget theirs.

// owners returns up to n members in the order in which they own a repository.
func (c *Claims) owners(repo content.Ref, n int) []Member {
	return c.router.View().Ring.Owners(KeyOf(repo.Repository()), n)
}

// stored is called when entries were stored here. If their layers are to follow, or they belong elsewhere, the repository is repaired soon.
func (c *Claims) stored(repo content.Ref, withLayers bool) {
	if withLayers && isAmong(c.owners(repo, c.o.Count), c.Self()) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dirty[repo.Repository()] = true
}

func (c *Claims) takeDirty() (repos map[content.Ref]bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	repos, c.dirty = c.dirty, map[content.Ref]bool{}
	return repos
}

// repositories returns those of which this member has entries, and about which claims decide.
func (c *Claims) repositories() []content.Ref {
	return slices.DeleteFunc(c.replica.Repositories(), func(repo content.Ref) bool { return !c.Decides(repo.Registry) })
}

// repairLoop repairs the repositories that need it, until ctx ends: after a change of the ring those whose owners have changed, and all
// of them after a start, at long intervals, and when they can have more copies.
func (c *Claims) repairLoop(ctx context.Context) {
	var repaired, seen *Ring // the ring of the last repair, and the one that was there at the last look
	var stable, nextAll, retry time.Time
	var epoch uint64
	failed := map[content.Ref]bool{}
	for system.Sleep(ctx, pinsInterval) == nil {
		if ring := c.router.View().Ring; ring != seen {
			seen, stable = ring, time.Now().Add(cmp.Or(c.o.Copies.Settle, defaultSettle))
		}
		if !c.active.Load() || c.look().older || c.isDraining() || c.Complete() != nil {
			continue
		}
		due, now := c.takeDirty(), time.Now()
		mayRetry := !now.Before(retry)
		if mayRetry {
			maps.Copy(due, failed)
		}
		copies, lowered := min(c.o.Count, len(c.reachable())+1), c.lowered.Load()
		all := !now.Before(nextAll) || epoch != c.epoch() || mayRetry && c.roster.Self().Copies < copies
		if all || seen != repaired && !now.Before(stable) {
			for _, repo := range c.repositories() {
				owners := c.owners(repo, c.o.Count)
				if all || !isAmong(owners, c.Self()) || !slices.EqualFunc(owners, repaired.Owners(KeyOf(repo), c.o.Count), sameMember) {
					due[repo] = true
				}
			}
			repaired = seen
		}
		if all {
			nextAll, epoch = now.Add(rebalanceInterval), c.epoch()
		}
		least := c.repairEach(ctx, due, failed)
		if all {
			c.raiseCopies(min(least, copies), lowered)
		}
		if len(due) > 0 && (least < copies || len(failed) > 0) { // a pause as long as the repair, and longer for what fails again and again
			retry = time.Now().Add(min(max(time.Since(now), time.Since(stable)), pinRetryInterval))
		}
	}
}

// repairsAtOnce is how many repositories a member has repaired at the same time.
const repairsAtOnce = 4

// repairEach has some repositories repaired, and notes in failed which of them are not at their owners afterwards. It returns the least
// number of copies that any of them is known to have.
func (c *Claims) repairEach(ctx context.Context, repos, failed map[content.Ref]bool) (least int) {
	least = c.o.Count
	var mu sync.Mutex
	var repairs errgroup.Group
	repairs.SetLimit(repairsAtOnce)
	for repo := range repos {
		repairs.Go(func() error {
			keepers, err := c.move(ctx, c.of(repo))
			if err != nil && ctx.Err() == nil {
				c.log.Warn("pushed images may have too few copies", zap.Stringer("repository", repo), zap.Error(err))
			}
			mu.Lock()
			defer mu.Unlock()
			least = min(least, len(keepers))
			delete(failed, repo)
			if err != nil || slices.ContainsFunc(c.owners(repo, c.o.Count), func(m Member) bool { return !slices.Contains(keepers, m.Name) }) {
				failed[repo] = true
			}
			return nil
		})
	}
	_ = repairs.Wait()
	return least
}

// raiseCopies records that all entries here have n copies, unless some were stored with fewer since c.lowered had a value.
func (c *Claims) raiseCopies(n int, lowered uint64) {
	if own := c.roster.Self().Copies; n <= own && own <= c.o.Count {
		return
	}
	c.roster.Update(func(own *roster.Record) {
		if c.lowered.Load() == lowered || n < own.Copies {
			own.Copies = max(1, n)
		}
	})
	signal(c.wake)
}

// move has the owner of a repository repair it. If others keep all its copies then, this member forgets its own.
func (c *Claims) move(ctx context.Context, x *claim) (keepers []string, err error) {
	var r repaired
	if order := c.Order(x.repo); len(order) == 0 || order[0] == c.Self() {
		r, err = c.repair(ctx, x, func(*holding) bool { return true })
	} else {
		q := requestOf(x.repo, 0)
		q.Sum = sumOf(c.replica.Versions(x.repo))
		err = c.call(ctx, c.router.View().Members[order[0]], repairPath, q, &r)
	}
	if err != nil {
		return nil, err
	}
	if slices.Contains(r.Keepers, c.Self()) || len(r.Keepers) < c.o.Count {
		return r.Keepers, nil
	}
	if err := x.storing.acquire(ctx); err != nil {
		return nil, err
	}
	defer x.storing.release()
	x.mu.Lock()
	granted := x.granted
	x.mu.Unlock()
	// After a later claim, this member may be a replica again. A blob may also have been uploaded here since.
	versions := c.replica.Versions(x.repo)
	if granted != r.Number || sumOf(versions) != x.grantedSum {
		c.stored(x.repo, false)
	} else if !c.isDraining() {
		c.replica.Forget(x.repo, versions)
	}
	return r.Keepers, nil
}

func (c *Claims) serveRepair(ctx context.Context, x *claim, q claimRequest, from string) (any, error) {
	return c.repair(ctx, x, func(h *holding) bool { return isAmong(h.replicas, from) && q.Sum == sumOf(c.replica.Versions(x.repo)) })
}

// repair has the owners of a repository keep it, and fetch the layers that they lack. It claims the repository anew, unless they keep it
// by a claim that suffices for whoever asks. A claim that fails would leave this member without the one that it has.
func (c *Claims) repair(ctx context.Context, x *claim, suffices func(*holding) bool) (r repaired, err error) {
	if err := x.turn.acquire(ctx); err != nil {
		return r, err
	}
	h := c.confirmed(ctx, x)
	isElsewhere := func(owner Member) bool { return owner.Name != c.Self() && !isAmong(h.replicas, owner.Name) }
	if h == nil || slices.ContainsFunc(c.owners(x.repo, c.o.Count), isElsewhere) || !suffices(h) {
		h, err = c.take(ctx, x, time.Time{})
	}
	x.turn.release()
	if err != nil {
		return r, err
	}
	r.Number = h.number
	if !h.draining {
		r.Keepers, err = []string{c.Self()}, c.fetchLayers(ctx, x.repo, "")
	}
	errs := each(h.replicas, func(_ int, m Member) error { return c.call(ctx, m, layersPath, requestOf(x.repo, 0), &struct{}{}) })
	for _, m := range h.replicas {
		r.Keepers = append(r.Keepers, m.Name)
	}
	return r, errors.Join(append(errs, err)...)
}

// stay records that this member, which drains, has the only copy of something. It returns false if it has left already.
func (c *Claims) stay() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stays = !c.roster.Self().IsGone()
	return c.stays
}

// handOver gives the other members copies of all that was pushed to this one, which forgets none of it. It returns the number of
// repositories, and whether the others have all of them. If so, they do not wait for this member when it is gone.
func (c *Claims) handOver(ctx context.Context) (handed int, all bool) {
	if c == nil || !c.active.Load() {
		return 0, true
	}
	c.drain(ctx)
	repos := c.repositories()
	if !c.greetAll(ctx) {
		return 0, len(repos) == 0
	}
	var repairs errgroup.Group
	var mu sync.Mutex
	repairs.SetLimit(repairsAtOnce)
	for _, repo := range repos {
		repairs.Go(func() error {
			err := c.handOverOne(ctx, repo)
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				handed++
			}
			return err
		})
	}
	if err := repairs.Wait(); err != nil {
		c.log.Warn("the other members lack some pushed images, so this one counts as missing while it is away", zap.Error(err))
		return handed, false
	}
	c.leave(ctx)
	return handed, true
}

// drain has this member's disk count as no copy any more, and waits for the changes that still count on it.
func (c *Claims) drain(ctx context.Context) {
	for {
		c.mu.Lock()
		c.draining = true
		storing := c.storing
		c.mu.Unlock()
		if storing == 0 || system.Sleep(ctx, 5*time.Millisecond) != nil {
			return
		}
	}
}

func (c *Claims) handOverOne(ctx context.Context, repo content.Ref) (err error) {
	for range 3 { // a replica may begin to drain too
		var r repaired
		if r, err = c.repair(ctx, c.of(repo), func(*holding) bool { return true }); err == nil && len(r.Keepers) == 0 {
			return errors.New("no other member stays")
		}
		if err == nil {
			return nil
		}
	}
	return err
}

// leave tells the others not to wait for this member. It does not while another one is missing, because that one does not hear of it and
// may be on the side that goes on. Nor does it if all others drain too: the last one must be waited for.
func (c *Claims) leave(ctx context.Context) {
	if !c.greetAll(ctx) || len(c.roster.Missing()) > 0 || ctx.Err() != nil {
		return
	}
	c.mu.Lock()
	if !c.stays {
		c.roster.Update(func(own *roster.Record) { own.Left = time.Now() })
	}
	c.mu.Unlock()
	c.greetAll(ctx)
}
