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

// A sealed copy keeps a repository's entries safe while no claim is possible.
//
// Entries must not be merged without a claim: a rejected change could take effect behind the holder's back. But they must not wait for one
// either, or a rollout destroys them while a member is missing. So they travel with their layers, in three steps:
//
//  1. The sender gives other members all that it has of the repository (sendSealedCopies).
//  2. Each recipient stores that apart from its own entries, and does not serve it (serveSeal).
//  3. A recipient merges it when it next grants a claim (unseal). To that claim it looks like any member that has been away.
//
// Requests go to members, but the census counts disks, because a member may return under its name with an empty or restored data
// directory. So a recipient replies with the identity of its disk. That has the type roster.Keeper, although a sealed copy does not make
// the disk one of the repository's keepers.

// sealIfShort sends sealed copies of a repository if it has fewer replicas than it could have.
func (c *Claims) sealIfShort(ctx context.Context, x *claim) error {
	if c.count(c.census.get(x.repo)) >= c.attainable() {
		return nil
	}
	_, err := c.sendSealedCopies(ctx, x.repo, c.o.Count-1) // this member's disk is a replica too
	return err
}

// sendSealedCopies tries one recipient after another until the wanted number has a sealed copy, and records their disks in the census.
// Failures are no error if other recipients have made up for them.
func (c *Claims) sendSealedCopies(ctx context.Context, repo content.Ref, wanted int) (sent int, err error) {
	revision := c.census.revision(repo)
	disks := []roster.Keeper{c.roster.Self().Keeper()}
	maxAttempts := wanted + maxOrder
	var failures []error
	for attempt, recipient := range c.sealRecipients(repo) {
		if sent >= wanted || attempt >= maxAttempts || ctx.Err() != nil {
			break
		}
		disk, err := c.sendSealedCopy(ctx, repo, recipient)
		if err != nil {
			failures = append(failures, fmt.Errorf("no sealed copy at %s: %w", recipient.Name, err))
			continue
		}
		disks = append(disks, disk)
		sent++
	}
	c.census.recordSealed(repo, revision, disks)
	if sent >= wanted {
		return sent, nil
	}
	return sent, errors.Join(failures...)
}

// sealRecipients returns the members that can take a sealed copy, the best first: the repository's keepers, because they have most of it
// already, and then the others in the order of the ring.
func (c *Claims) sealRecipients(repo content.Ref) []member {
	keepers, owners := c.keepersOf(repo), c.owners(repo, c.o.Count+maxOrder)
	members := c.Reachable()
	keepersFirst := func(m member) int {
		if slices.Contains(keepers, m.Name) {
			return 0
		}
		return 1
	}
	slices.SortFunc(members, func(a, b member) int {
		return cmp.Or(
			cmp.Compare(keepersFirst(a), keepersFirst(b)),
			cmp.Compare(rankAmong(owners, a.Name), rankAmong(owners, b.Name)),
			cmp.Compare(a.Name, b.Name),
		)
	})
	return members
}

// sendSealedCopy sends one member all that this one has of a repository. Without an error, all of it is on the disk that it returns.
func (c *Claims) sendSealedCopy(ctx context.Context, repo content.Ref, recipient member) (disk roster.Keeper, err error) {
	send := func(e cache.Entries) error {
		q := requestOf(repo, 0)
		q.Entries = c.docOf(e)
		return c.call(ctx, recipient, sealPath, q, &disk)
	}
	all := c.entriesWithSealed(repo)
	// The removals go first, so that a copy that breaks off cannot bring a deleted tag back.
	if err := send(cache.Entries{Removals: all.Removals}); err != nil {
		return disk, err
	}
	var missingLayer error
	for pins := range slices.Chunk(all.Pins, entriesAtOnce) {
		diskBefore := disk
		switch err := send(cache.Entries{Pins: pins}); {
		case errors.Is(err, content.ErrUnavailable): // a layer that nobody has must not cost the other batches
			missingLayer = err
		case err != nil:
			return disk, err
		case disk != diskBefore:
			return disk, errors.New("its data directory was replaced meanwhile")
		}
	}
	return disk, missingLayer
}

// entriesWithSealed returns this member's entries of a repository, and those that it has received as sealed copies.
func (c *Claims) entriesWithSealed(repo content.Ref) cache.Entries {
	sealed := c.replica.Sealed(repo) // read first, because a claim may merge them meanwhile
	all := c.replica.Entries(repo, c.replica.Versions(repo))
	for _, e := range sealed {
		all.Pins = append(all.Pins, e.Pins...)
		all.Removals = append(all.Removals, e.Removals...)
	}
	return all
}

// serveSeal receives one batch of a sealed copy, and replies with the identity of this member's disk. It keeps the entries even if it
// cannot get all of their layers, and reports that afterwards.
func (c *Claims) serveSeal(ctx context.Context, x *claim, q claimRequest, sender string) (any, error) {
	e, err := q.Entries.entries(x.repo)
	if err != nil {
		return nil, err
	}
	isStaying, finished := c.beginStoring()
	defer finished()
	if !isStaying {
		return nil, errOutbid
	}
	const needsEveryLayer = false
	release, layersErr := c.replica.Receive(ctx, e, c.fetcher(ctx, sender, needsEveryLayer))
	defer release()
	if err := x.storing.acquire(ctx); err != nil {
		return nil, err
	}
	defer x.storing.release()
	isNew, err := c.replica.Seal(x.repo, e)
	if isNew {
		c.storedOnlyHere(x)
	}
	return c.roster.Self().Keeper(), cmp.Or(err, layersErr)
}

// unseal merges the sealed copies of a repository. This member has just granted a claim, so no earlier holder relies on its entries any
// more. x.storing is held.
func (c *Claims) unseal(ctx context.Context, x *claim) error {
	if len(c.replica.Sealed(x.repo)) == 0 {
		return nil
	}
	defer c.storedOnlyHere(x)
	return c.replica.Unseal(ctx, x.repo)
}
