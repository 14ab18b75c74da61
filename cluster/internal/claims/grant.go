package claims

import (
	"context"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cluster/internal/transport"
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
	placed := c.placementOf(x.repo)
	if number > max(x.granted, placed.Number) { // the placement outlives this process
		x.granted, x.holding = number, nil
		x.lease(to)
	}
	g = grant{Granted: max(x.granted, placed.Number), After: x.after, Leases: map[string]time.Duration{}, Placement: placed}
	for name, until := range x.leases {
		if left := time.Until(until); left > 0 && name != to {
			g.Leases[name] = left
		}
	}
	x.mu.Unlock()
	if left := c.table.unknownLease(); left > 0 {
		g.Leases[""] = left
	}
	if g.Granted == number {
		if err := c.unseal(ctx, x); err != nil {
			return g, nil, err
		}
		versions = c.replica.Versions(x.repo)
		x.grantedSum = sumOf(versions)
		x.hasEntries.Store(len(versions) > 0)
		g.Sum = x.grantedSum
	}
	own := c.roster.Self()
	g.Member, g.Version, g.Restored, g.Roster, g.Draining = own.ID, own.Version, own.Restored, c.roster.Sum(), c.isDraining()
	return g, versions, nil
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
		return nil, transport.ErrInvalidRequest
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
	counts, finished := c.beginStoring()
	defer finished()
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
		c.lowerCopies(q.Copies)
	}
	return struct{}{}, nil
}

func (c *Claims) storeCopy(ctx context.Context, x *claim, q claimRequest, e cache.Entries, from string) error {
	if q.Layers {
		if err := c.replica.Admit(e); err != nil {
			return err
		}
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
	defer c.stored(x, q.Layers)
	return c.replica.Merge(context.WithoutCancel(ctx), x.repo, e) // all of a change or nothing
}

// beginStoring reports whether this member's disk counts as a copy. If so, it does not hand over what it has before finished is called.
func (c *Claims) beginStoring() (counts bool, finished func()) {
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
