package claims

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster/internal/roster"
)

// Entries must not be merged without a claim: a rejected change could take effect behind the holder's back. But they must not wait for one
// either, or a rollout destroys them while a member is missing. So they travel as a sealed copy, with their layers. The receiver keeps it
// apart, and merges it when it next grants a claim. To that claim it looks like any member that has been away.

// sealIfShort sends sealed copies of a repository if it has fewer replicas than it could have.
func (c *Claims) sealIfShort(ctx context.Context, x *claim) error {
	if c.count(c.census.get(x.repo)) >= c.attainable() {
		return nil
	}
	_, err := c.seal(ctx, x, c.o.Count-1)
	return err
}

// seal has up to n other members store all that this one has of a repository. It returns how many have.
func (c *Claims) seal(ctx context.Context, x *claim, n int) (sent int, err error) {
	mark := c.census.mark(x.repo)
	disks := []roster.Keeper{c.roster.Self().Keeper()}
	for i, m := range c.sealTargets(x.repo) {
		if sent >= n || i >= n+maxOrder || ctx.Err() != nil {
			break
		}
		disk, failed := c.sendSealed(ctx, x.repo, m)
		if failed != nil {
			err = errors.Join(err, fmt.Errorf("no sealed copy at %s: %w", m.Name, failed))
			continue
		}
		disks, sent = append(disks, disk), sent+1
	}
	c.census.verify(x.repo, mark, disks, true)
	if sent >= n {
		return sent, nil
	}
	return sent, err
}

// sealTargets returns the members that can take a sealed copy. The keepers come first, because they have most of it.
func (c *Claims) sealTargets(repo content.Ref) []member {
	keepers, owners := c.keepersOf(repo), c.owners(repo, c.o.Count+maxOrder)
	members := slices.DeleteFunc(c.Reachable(), func(m member) bool { return c.roster.Answering(m.Name).Protocol < roster.Protocol })
	class := func(m member) int {
		if slices.Contains(keepers, m.Name) {
			return 0
		}
		return 1
	}
	slices.SortFunc(members, func(a, b member) int {
		return cmp.Or(class(a)-class(b), cmp.Compare(rankAmong(owners, a.Name), rankAmong(owners, b.Name)), cmp.Compare(a.Name, b.Name))
	})
	return members
}

// sendSealed sends a member this one's entries of a repository, and its sealed copies. It returns the disk that has them.
func (c *Claims) sendSealed(ctx context.Context, repo content.Ref, to member) (disk roster.Keeper, err error) {
	// The sealed copies are read first, because a claim may merge them meanwhile.
	copies := c.replica.Sealed(repo)
	all := c.replica.Entries(repo, c.replica.Versions(repo))
	for _, e := range copies {
		all.Pins, all.Removals = append(all.Pins, e.Pins...), append(all.Removals, e.Removals...)
	}
	// The removals go first, so that a copy that breaks off cannot bring a deleted tag back.
	batches := []cache.Entries{{Removals: all.Removals}}
	for pins := range slices.Chunk(all.Pins, entriesAtOnce) {
		batches = append(batches, cache.Entries{Pins: pins})
	}
	for i, e := range batches {
		q, before := requestOf(repo, 0), disk
		q.Entries = c.docOf(e)
		switch failed := c.call(ctx, to, sealPath, q, &disk); {
		case i > 0 && errors.Is(failed, content.ErrUnavailable): // a layer that nobody has must not cost the others
			err = failed
		case failed != nil:
			return disk, failed
		case i > 0 && disk != before:
			return disk, errors.New("its data directory was replaced meanwhile")
		}
	}
	return disk, err
}

// serveSeal fetches the layers of some entries, and keeps those entries sealed that this member does not have. It keeps them
// even if it cannot get all layers, and reports that afterwards.
func (c *Claims) serveSeal(ctx context.Context, x *claim, q claimRequest, from string) (any, error) {
	e, err := q.Entries.entries(x.repo)
	if err != nil {
		return nil, err
	}
	counts, finished := c.beginStoring()
	defer finished()
	if !counts {
		return nil, errOutbid
	}
	release, lacking := c.replica.Receive(ctx, e, c.fetcher(ctx, from, false))
	defer release()
	if err := x.storing.acquire(ctx); err != nil {
		return nil, err
	}
	defer x.storing.release()
	isNew, err := c.replica.Seal(x.repo, e)
	if isNew {
		c.stored(x, false)
	}
	return c.roster.Self().Keeper(), cmp.Or(err, lacking)
}

// unseal merges the sealed copies of a repository. This member has just granted a claim, so no earlier holder relies on its entries any
// more. x.storing is held.
func (c *Claims) unseal(ctx context.Context, x *claim) error {
	if len(c.replica.Sealed(x.repo)) == 0 {
		return nil
	}
	defer c.stored(x, false)
	return c.replica.Unseal(ctx, x.repo)
}
