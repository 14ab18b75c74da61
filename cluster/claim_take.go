package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/retry"
	"github.com/tidepool-oci/tidepool/cache/system"
	"github.com/tidepool-oci/tidepool/cluster/internal/roster"
)

// missingPatience is how long a request waits for a missing member that gossip still has. It may only have been slow.
const missingPatience = time.Second

// afterFailedClaim has the pauses between the tries to claim a repository.
var afterFailedClaim = retry.Backoff{First: time.Millisecond, Longest: 100 * time.Millisecond}

// take claims a repository for a request that began at a time. x.turn is held.
func (c *Claims) take(ctx context.Context, x *claim, began time.Time) (h *holding, err error) {
	c.activate()
	for range afterFailedClaim.Tries(ctx) {
		h, err = (&attempt{Claims: c, x: x}).run(ctx)
		missing, blocked := errors.AsType[*missingError](err)
		switch {
		case err == nil:
			return h, nil
		case blocked && (!missing.mayReturn || time.Since(began) >= missingPatience):
			return nil, err
		case !blocked && !isOutbid(err) && !errors.Is(err, errMember):
			return nil, unclaimed(err)
		}
	}
	return nil, unclaimed(err)
}

// isOutbid reports whether err is an errOutbid of this or another member.
func isOutbid(err error) bool { return errors.Is(err, content.ErrUnchanged) }

// attempt is one try to claim a repository.
type attempt struct {
	*Claims
	x      *claim
	number uint64
	own    granter   // this member
	others []granter // those that have answered
}

// granter is a member that has granted a claim.
type granter struct {
	Member
	grant
	versions []cache.Version
	answered time.Time // its leases count from then
}

func (a *attempt) run(ctx context.Context) (*holding, error) {
	// A claim that cannot succeed is not begun, because it would end the one that a member of this side may have.
	if _, present := a.roster.Others(); a.blocked(present) != nil {
		return nil, a.blocked(present)
	}
	epoch, asked := a.epoch(), time.Now()
	if err := a.askAll(ctx); err != nil {
		return nil, err
	}
	if err := a.awaitLeases(ctx); err != nil {
		return nil, err
	}
	if err := a.learn(ctx); err != nil {
		return nil, err
	}
	h, err := a.chooseReplicas(ctx)
	if err != nil {
		return nil, err
	}
	if h.epoch = epoch; h.epoch != a.epoch() {
		return nil, errOutbid
	}
	a.x.mu.Lock()
	defer a.x.mu.Unlock()
	if a.x.granted != a.number {
		return nil, errOutbid
	}
	a.x.holding, a.x.until = h, asked.Add(leaseTime)
	return h, nil
}

// askAll asks the members for the claim. This one is the last, so that it takes copies from the holder until that has granted it.
func (a *attempt) askAll(ctx context.Context) (err error) {
	a.x.mu.Lock()
	a.number = max(a.x.granted, a.x.refused, uint64(time.Now().UnixNano())) + 1 + rand.Uint64N(1<<20)
	a.x.mu.Unlock()
	members := a.reachable()
	grants, answered := make([]grant, len(members)), make([]time.Time, len(members))
	errs := each(members, func(i int, m Member) error {
		if err := a.call(ctx, m, claimPath, requestOf(a.x.repo, a.number), &grants[i]); err != nil {
			return err
		}
		answered[i] = time.Now()
		if grants[i].Member.Name != m.Name {
			return errInvalidRequest
		}
		a.roster.Answered(grants[i].Member)
		if grants[i].Roster != a.roster.Sum() {
			_, err := a.greet(ctx, m) // it may know of members that this one does not know
			return err
		}
		return nil
	})
	present, outbid := map[roster.ID]bool{}, false
	for i, g := range grants {
		switch {
		case errs[i] == nil:
			a.others, present[g.Member] = append(a.others, granter{Member: members[i], grant: g, answered: answered[i]}), true
			outbid = a.x.noteGrant(g, a.number) || outbid
		case !errors.Is(errs[i], errMember) || ctx.Err() != nil:
			return errs[i]
		}
	}
	if outbid || slices.ContainsFunc(a.reachable(), func(m Member) bool { return !isAmong(members, m.Name) }) {
		return errOutbid
	}
	if err := a.blocked(present); err != nil {
		return err
	}
	a.own.grant, a.own.versions, err = a.grant(ctx, a.x, a.number, a.Self())
	a.own.answered = time.Now()
	if err == nil && a.own.Granted != a.number {
		return errOutbid
	}
	return err
}

// noteGrant records what a member has answered to a claim, and reports whether it has granted a higher one.
func (x *claim) noteGrant(g grant, number uint64) (outbid bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.after, x.refused = later(x.after, g.After), max(x.refused, g.Granted)
	return g.Granted != number
}

// awaitLeases waits until no member that has not answered can still take itself for the holder.
func (a *attempt) awaitLeases(ctx context.Context) error {
	var longest time.Duration
	missing := len(a.roster.Missing()) > 0
	for _, g := range append([]granter{a.own}, a.others...) {
		for name, lease := range g.Leases {
			left := time.Until(g.answered.Add(lease))
			answered := name == a.Self() || slices.ContainsFunc(a.others, func(g granter) bool { return g.Name == name })
			if left > longest && (name == "" && missing || name != "" && !answered && !a.roster.HasLeft(name)) {
				longest = min(left, leaseTime)
			}
		}
	}
	return system.Sleep(ctx, longest)
}

// learn stores the latest entries that any member has.
func (a *attempt) learn(ctx context.Context) error {
	members := make([]Member, len(a.others))
	for i, g := range a.others {
		members[i] = g.Member
	}
	err := errors.Join(each(members, func(i int, m Member) error {
		switch g := &a.others[i]; g.Sum {
		case 0:
		case a.own.Sum:
			g.versions = a.own.versions
		default:
			return a.call(ctx, m, versionsPath, requestOf(a.x.repo, a.number), &g.versions)
		}
		return nil
	})...)
	if err != nil {
		return err
	}
	lists := [][]cache.Version{a.own.versions}
	differing := slices.DeleteFunc(slices.Clone(a.others), func(g granter) bool { return g.Sum == 0 || g.Sum == a.own.Sum })
	for _, g := range differing {
		lists = append(lists, g.versions)
	}
	all := latestIn(lists...)
	for _, at := range all {
		a.x.noteTime(at)
	}
	if len(differing) == 0 {
		return nil
	}
	if err := a.settleConflicts(ctx, all); err != nil {
		return err
	}
	for _, g := range differing {
		wanted := slices.DeleteFunc(latestIn(a.replica.Versions(a.x.repo)).lacks(g.versions), func(v cache.Version) bool {
			return v.At.Before(all[nameOf(v)]) || all.isRemoved(v)
		})
		if err := a.fetchEntries(ctx, g, wanted); err != nil {
			return err
		}
	}
	a.own.versions = a.replica.Versions(a.x.repo)
	return nil
}

func (a *attempt) fetchEntries(ctx context.Context, from granter, wanted []cache.Version) error {
	for batch := range slices.Chunk(wanted, entriesAtOnce) {
		e, err := a.entriesOf(ctx, from, batch)
		if err == nil {
			a.stored(a.x.repo, false)
			err = a.replica.Merge(ctx, a.x.repo, e)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// entriesOf returns some entries of a member.
func (a *attempt) entriesOf(ctx context.Context, g granter, wanted []cache.Version) (cache.Entries, error) {
	if g.grant.Member == a.own.grant.Member {
		return a.replica.Entries(a.x.repo, wanted), nil
	}
	var doc entriesDoc
	q := requestOf(a.x.repo, a.number)
	q.Wanted = wanted
	if err := a.call(ctx, g.Member, entriesPath, q, &doc); err != nil {
		return cache.Entries{}, err
	}
	return doc.entries(a.x.repo)
}

// chooseReplicas sends the members that are to keep the other copies what they lack. Only then may this member answer: what it has
// learned may have been at one member only, and the next holder must learn it too.
func (a *attempt) chooseReplicas(ctx context.Context) (*holding, error) {
	h := &holding{number: a.number, draining: a.own.Draining}
	if !h.draining {
		h.copies++
	}
	for _, g := range a.others {
		if g.Sum != 0 {
			h.holders = append(h.holders, g.Member)
		}
	}
	for _, g := range a.candidates() {
		if h.copies >= a.o.Count {
			break
		}
		err := a.sendLacking(ctx, g)
		if errors.Is(err, content.ErrNoRoom) {
			a.log.Warn("a member has no room for pushed images", zap.String("member", g.Name), zap.Error(err))
			continue
		}
		if err != nil {
			return nil, err
		}
		h.replicas, h.copies = append(h.replicas, g.Member), h.copies+1
	}
	if h.copies >= a.o.Count {
		return h, nil
	}
	if h.copies == 0 && !a.stay() {
		return nil, fmt.Errorf("this member has left the cluster, and no other one is there: %w", content.ErrMembersMissing)
	}
	h.copies = max(1, h.copies)
	if _, err := a.send(ctx, a.x, h, cache.Entries{}, false); err != nil { // tells them of the number
		return nil, err
	}
	return h, a.announceCopies(ctx, h)
}

// candidates returns the members that can keep a copy, those that own the repository first.
func (a *attempt) candidates() []granter {
	order := a.owners(a.x.repo, a.o.Count+maxHolders)
	rank := func(g granter) uint {
		return uint(slices.IndexFunc(order, func(m Member) bool { return m.Name == g.Name })) // the others are the last
	}
	all := slices.DeleteFunc(slices.Clone(a.others), func(g granter) bool { return g.Draining })
	slices.SortFunc(all, func(x, y granter) int { return cmp.Or(cmp.Compare(rank(x), rank(y)), cmp.Compare(x.Name, y.Name)) })
	return all
}

func (a *attempt) sendLacking(ctx context.Context, to granter) error {
	if to.Sum == sumOf(a.own.versions) {
		return nil
	}
	for batch := range slices.Chunk(latestIn(to.versions).lacks(a.own.versions), entriesAtOnce) {
		q := requestOf(a.x.repo, a.number)
		q.Entries = a.docOf(a.replica.Entries(a.x.repo, batch))
		if err := a.call(ctx, to.Member, copyPath, q, &struct{}{}); err != nil {
			return err
		}
	}
	return nil
}
