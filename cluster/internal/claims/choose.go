package claims

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster/internal/roster"
)

// candidate is a member that can store the changes of a repository.
type candidate struct {
	granter
	lacks []cache.Version
	// behind means that it lacks more than a request should wait for. It stores new changes, and becomes a keeper when a repair has sent
	// it the rest.
	behind bool
}

// chooseReplicas sends the members that are to keep the other copies what they lack. Only then may this member answer: what it has
// learned may have been at one member only, and the next holder must learn it too.
func (a *attempt) chooseReplicas(ctx context.Context) (*holding, error) {
	h := &holding{number: a.number, draining: a.own.Draining}
	if !h.draining {
		h.copies, h.keepers = 1, []roster.Keeper{a.roster.Self().Keeper()}
	}
	for _, g := range a.others {
		if g.Sum != 0 {
			h.holders = append(h.holders, g.member)
		}
		if g.Draining {
			h.leaving = append(h.leaving, g.member)
		}
	}
	for _, g := range a.candidates() {
		if h.copies >= a.o.Count {
			break
		}
		if !g.behind {
			err := a.sendEntries(ctx, a.x, a.number, g.member, g.lacks)
			if errors.Is(err, content.ErrNoRoom) {
				a.log.Warn("a member has no room for pushed images", zap.String("member", g.Name), zap.Error(err))
				continue
			}
			if err != nil {
				return nil, err
			}
			h.keepers = append(h.keepers, g.keeper())
		}
		h.replicas, h.copies = append(h.replicas, g.member), h.copies+1
	}
	if len(h.keepers) == 0 { // a member that drains answers until another one has caught up
		if a.roster.Self().IsGone() || h.copies == 0 && !a.stay() {
			return nil, fmt.Errorf("this member has left the cluster, and no other one has the repository: %w", content.ErrMembersMissing)
		}
		h.copies, h.keepers = max(1, h.copies), []roster.Keeper{a.roster.Self().Keeper()}
	}
	if h.copies < a.o.Count {
		if _, err := a.send(ctx, a.x, h, cache.Entries{}, false); err != nil { // tells them of the number
			return nil, err
		}
		a.announceCopies(ctx, h)
	}
	return h, nil
}

// candidates returns the members that can keep a copy. The owners of the repository come first, unless they are behind or full.
func (a *attempt) candidates() (all []candidate) {
	owners, sum := a.owners(a.x.repo, a.o.Count+maxOrder), sumOf(a.own.versions)
	everything := sync.OnceValue(func() []cache.Version { return latest{}.lacks(a.own.versions) })
	for _, g := range a.others {
		if g.Draining || a.hasNoRoom(g.Name) {
			continue
		}
		next := candidate{granter: g}
		if g.Sum == 0 {
			next.lacks = everything()
		} else if g.Sum != sum {
			next.lacks = latestIn(g.versions).lacks(a.own.versions)
		}
		next.behind = len(next.lacks) > entriesAtOnce
		all = append(all, next)
	}
	class := func(g candidate) int {
		switch {
		case a.roster.IsFull(g.Name) && !isAmong(owners, g.Name):
			return 2
		case g.behind:
			return 1
		}
		return 0
	}
	slices.SortFunc(all, func(x, y candidate) int {
		return cmp.Or(class(x)-class(y), cmp.Compare(rankAmong(owners, x.Name), rankAmong(owners, y.Name)), cmp.Compare(x.Name, y.Name))
	})
	return all
}

// sendEntries sends a member some entries under a claim, in batches and without their layers.
func (c *Claims) sendEntries(ctx context.Context, x *claim, number uint64, to member, versions []cache.Version) error {
	for batch := range slices.Chunk(versions, entriesAtOnce) {
		q := requestOf(x.repo, number)
		q.Entries = c.docOf(c.replica.Entries(x.repo, batch))
		if err := c.call(ctx, to, copyPath, q, &struct{}{}); err != nil {
			return err
		}
	}
	return nil
}
