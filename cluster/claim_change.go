package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// errDecideAgain means that a change was stored nowhere, and the repository has changed since it was decided.
var errDecideAgain = errors.New("another member has changed the repository")

// change is a push or a deletion under way.
type change struct {
	*Claims
	x      *claim
	h      *holding
	began  time.Time
	copied bool // the replicas have stored some of it
}

// Change calls decide while this member holds the claim to a repository.
func (c *Claims) Change(ctx context.Context, repo content.Ref, decide func(cache.Change) error) error {
	if !c.Decides(repo.Registry) {
		return decide(cache.Change{})
	}
	ctx, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()
	ch := &change{Claims: c, x: c.of(repo), began: time.Now()}
	if err := ch.x.turn.acquire(ctx); err != nil {
		return unclaimed(err)
	}
	defer ch.x.turn.release()
	_, done := c.beginStoring()
	defer done()
	err := errDecideAgain
	for errors.Is(err, errDecideAgain) {
		if err = ch.lock(ctx); err == nil {
			err = decide(cache.Change{After: ch.x.nextTime(), Copy: func(e cache.Entries) error { return ch.copy(ctx, e) }})
		}
		if err != nil && ch.copied {
			ch.x.drop(ch.h) // the next claim learns what the replicas have
			c.stored(repo, false)
		}
		ch.x.storing.release()
	}
	if !ch.copied || err != nil {
		return err
	}
	c.stored(repo, true)
	return c.announceCopies(ctx, ch.h)
}

// lock claims the repository, and keeps this member from granting it to another. x.storing is held afterwards, after an error too.
func (ch *change) lock(ctx context.Context) (err error) {
	for {
		h, err := ch.holdInTurn(ctx, ch.x, ch.began)
		ch.x.storing <- struct{}{} // nobody else holds it while waiting for another member
		if err != nil {
			return err
		}
		if now, _ := ch.holding(ch.x); now == h {
			ch.h = h
			return nil
		}
		ch.x.storing.release()
	}
}

// copy stores entries at the replicas. If one does not answer, it may have stored them all the same, and another holder may have served
// them. So they are not decided anew: they are sent to the next replica as they are, unless the repository has changed since.
func (ch *change) copy(ctx context.Context, e cache.Entries) error {
	ch.x.noteTime(latestOf(e))
	var before latest
	for inDoubt := false; ; {
		maybe, err := ch.send(ctx, ch.x, ch.h, e, true)
		if err == nil {
			ch.copied = true
			return nil
		}
		inDoubt = inDoubt || maybe
		ch.x.drop(ch.h)
		if isOutbid(err) || errors.Is(err, errMember) {
			if before == nil {
				before = latestIn(ch.replica.Versions(ch.x.repo))
			}
			ch.x.storing.release()
			if err = ch.lock(ctx); err == nil && !isOnly(e, before.lacks(ch.replica.Versions(ch.x.repo))) {
				err = errDecideAgain
			}
		}
		switch {
		case errors.Is(err, content.ErrNoRoom), err != nil && !inDoubt:
			return err
		case err != nil:
			ch.stored(ch.x.repo, false) // a repair finds out, so that it does not take effect much later
			return fmt.Errorf("it is not known whether another member has stored this change: %v: %w", err, content.ErrUnavailable)
		}
	}
}

// isOnly reports whether some versions have no push and no deletion but e.
func isOnly(e cache.Entries, versions []cache.Version) bool {
	return !slices.ContainsFunc(versions, func(v cache.Version) bool {
		if v.Removed {
			return !slices.ContainsFunc(e.Removals, func(x cache.Removal) bool { return x.At.Equal(v.At) })
		}
		return v.Owner != cache.UnusedOwner && !slices.ContainsFunc(e.Pins, func(p cache.Pin) bool { return p.At.Equal(v.At) })
	})
}

// send has the replicas store entries, and renews the lease. After an error, maybe reports whether one of them may have stored them.
func (c *Claims) send(ctx context.Context, x *claim, h *holding, e cache.Entries, layers bool) (maybe bool, err error) {
	q, sent := requestOf(x.repo, h.number), time.Now()
	if len(h.replicas) > 0 {
		q.Entries, q.Layers, q.Copies = c.docOf(e), layers, h.copies
	}
	errs := each(h.replicas, func(_ int, m Member) error { return c.call(ctx, m, copyPath, q, &struct{}{}) })
	if err := errors.Join(errs...); err != nil {
		return slices.ContainsFunc(errs, func(err error) bool { return !isOutbid(err) && !errors.Is(err, errNotSent) }), err
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.holding == h && h.copies >= c.o.Count {
		x.until = later(x.until, sent.Add(leaseTime))
	}
	return true, nil
}

// layerTimeout is how long the answer to an uploaded blob waits for its copies. Those of a larger blob follow, and its manifest waits for
// them. Clients wait for 30 seconds.
const layerTimeout = 15 * time.Second

// StoreBlob returns when the replicas of a repository have a blob that was uploaded here. Other changes of the repository do not wait for it.
func (c *Claims) StoreBlob(ctx context.Context, blob content.Ref) error {
	x, began := c.of(blob), time.Now()
	ctx, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()
	_, done := c.beginStoring()
	defer done()
	for {
		h, err := c.hold(ctx, x, began)
		if err != nil {
			return err
		}
		p, err := c.replica.Uploaded(ctx, blob)
		if err != nil {
			return err
		}
		x.noteTime(p.At)
		withLayer, stop := context.WithDeadline(ctx, began.Add(layerTimeout))
		_, err = c.send(withLayer, x, h, cache.Entries{Pins: []cache.Pin{p}}, true)
		if err != nil && withLayer.Err() != nil {
			_, err = c.send(ctx, x, h, cache.Entries{Pins: []cache.Pin{p}}, false)
		}
		stop()
		if now, _ := c.holding(x); err == nil && now == h {
			c.stored(x.repo, true)
			return c.announceCopies(ctx, h)
		}
		if err != nil && !isOutbid(err) && !errors.Is(err, errMember) {
			return fmt.Errorf("another member has not stored it: %w", err)
		}
		x.drop(h)
	}
}
