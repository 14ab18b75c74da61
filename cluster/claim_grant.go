package cluster

import (
	"context"
	"maps"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
)

// This file has what a member does for the claims of others.

func (c *Claims) serveGrant(ctx context.Context, x *claim, q claimRequest, from string) (any, error) {
	g, _, err := c.grant(ctx, x, q.Number, from)
	return g, err
}

// grant grants a claim, unless it has granted a higher one. It waits for what is being stored under the one before.
func (c *Claims) grant(ctx context.Context, x *claim, number uint64, to string) (g grant, versions []cache.Version, err error) {
	if err := x.storing.acquire(ctx); err != nil {
		return g, nil, err
	}
	defer x.storing.release()
	x.mu.Lock()
	if number > x.granted {
		x.granted, x.holding = number, nil
		x.lease(to)
	}
	g = grant{Granted: x.granted, After: x.after, Leases: map[string]time.Duration{}}
	for name, until := range x.leases {
		if left := time.Until(until); left > 0 && name != to {
			g.Leases[name] = left
		}
	}
	x.mu.Unlock()
	if left := leaseTime - time.Since(c.began); left > 0 { // the process before this one may have given any
		g.Leases[""] = left
	}
	if g.Granted == number {
		versions = c.replica.Versions(x.repo)
		x.grantedSum = sumOf(versions)
		g.Sum = x.grantedSum
	}
	g.Member, g.Roster, g.Draining = c.roster.Self().ID, c.roster.Sum(), c.isDraining()
	return g, versions, nil
}

// lease records that a member may answer for leaseTime from now on. x.mu is held.
func (x *claim) lease(member string) {
	maps.DeleteFunc(x.leases, func(_ string, until time.Time) bool { return time.Now().After(until) })
	if x.leases == nil {
		x.leases = map[string]time.Time{}
	}
	x.leases[member] = time.Now().Add(leaseTime)
}

// confirm renews a member's lease. The error is errOutbid if its claim is not the one that was granted last.
func (x *claim) confirm(number uint64, member string) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if number != x.granted || number == 0 {
		return errOutbid
	}
	x.lease(member)
	return nil
}

func (c *Claims) serveVersions(_ context.Context, x *claim, q claimRequest, from string) (any, error) {
	versions := c.replica.Versions(x.repo)
	return versions, x.confirm(q.Number, from) // afterwards, because another claim may have had some of them forgotten
}

func (c *Claims) serveEntries(_ context.Context, x *claim, q claimRequest, from string) (any, error) {
	if len(q.Wanted) > entriesAtOnce {
		return nil, errInvalidRequest
	}
	doc := c.docOf(c.replica.Entries(x.repo, q.Wanted))
	return doc, x.confirm(q.Number, from)
}

// serveCopy stores entries as a replica.
func (c *Claims) serveCopy(ctx context.Context, x *claim, q claimRequest, from string) (any, error) {
	e, err := q.Entries.entries(x.repo)
	if err != nil {
		return nil, err
	}
	counts, done := c.beginStoring()
	defer done()
	if !counts {
		return nil, errOutbid
	}
	// Before the lock too: this member may hold that while it waits for the sender.
	if err := x.confirm(q.Number, from); err != nil {
		return nil, err
	}
	if len(e.Pins)+len(e.Removals) > 0 {
		if err := c.storeCopy(ctx, x, q, e, from); err != nil {
			return nil, err
		}
	}
	if q.Copies > 0 {
		_, err = c.lowerCopies(q.Copies)
	}
	return struct{}{}, err
}

func (c *Claims) storeCopy(ctx context.Context, x *claim, q claimRequest, e cache.Entries, from string) error {
	if q.Layers {
		release, err := c.replica.Receive(ctx, e, c.fetcher(ctx, from, true))
		defer release()
		if err != nil {
			return err
		}
	}
	if err := x.storing.acquire(ctx); err != nil {
		return err
	}
	defer x.storing.release()
	if err := x.confirm(q.Number, from); err != nil {
		return err
	}
	x.noteTime(latestOf(e))
	defer c.stored(x.repo, q.Layers)
	return c.replica.Merge(context.WithoutCancel(ctx), x.repo, e) // all of a change or nothing
}

// beginStoring reports whether this member's disk counts as a copy. If so, it does not hand over what it has before done is called.
func (c *Claims) beginStoring() (counts bool, done func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.draining {
		return false, func() {}
	}
	c.storing++
	return true, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.storing--
	}
}

func (c *Claims) isDraining() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.draining
}
