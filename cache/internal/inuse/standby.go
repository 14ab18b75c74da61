package inuse

import (
	"context"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/system"
)

// Nearly every image has a layer on every member of a small cluster, so losing one member in an outage would lose them all. Each part of
// an image in use therefore has a standby, the member that takes over from its owner. Members fetch what their plans give them room for
// as long as another member has it.

// placement is what Peers may implement in addition, to give images second copies.
type placement interface {
	// IsStandby reports whether this member should have the second copy of a part.
	IsStandby(part Ref) bool
	// IsSettled is false for a while after a member has left, since it is probably just restarting.
	IsSettled() bool
	// HasAllMembers reports whether as many members are ready as before this one has restarted.
	HasAllMembers() bool
	// CopyRate is the limit for copying, in bytes per second; 0: there is none.
	CopyRate() int64
	// HaveTwoCopies reports for each part whether both its owner and its standby can serve it.
	HaveTwoCopies(ctx context.Context, parts []Ref) []bool
}

func (u *Tracker) isSettled() bool { return u.placement == nil || u.placement.IsSettled() }

// coldStart is how long after a restart the other members may still be starting.
const coldStart = 5 * time.Minute

// expectsMembers reports whether missing content is probably at a member that is about to return.
func (u *Tracker) expectsMembers() bool {
	isColdStart := u.placement != nil && time.Since(u.restarted) < coldStart && !u.placement.HasAllMembers()
	return isColdStart || !u.isSettled()
}

// MayDisplace reports whether content that another member gives up ranks higher than what this member would evict for it.
func (u *Tracker) MayDisplace(d Digest) bool {
	if u == nil {
		return false
	}
	p := u.plan()
	c := p.wanted[d.Short()].class
	if c > ordinary {
		wake(u.wakeTracker) // the ring has changed, so the plan may be out of date
	}
	return c >= deleted || c > ordinary && !p.isShort
}

// keepCopies fetches the copies that each new plan calls for, until ctx ends.
func (u *Tracker) keepCopies(ctx context.Context) {
	var retry backoff
	for {
		var again <-chan time.Time
		if retry.failures > 0 {
			again = time.After(time.Until(retry.next))
		}
		select {
		case <-u.wakeCopier:
		case <-again:
		case <-ctx.Done():
		}
		if u.awaitCalm(ctx) != nil {
			return
		}
		if u.fetchCopies(ctx) {
			retry = backoff{}
		} else {
			retry.fail(quietTime, lastRetry)
		}
	}
}

// awaitCalm lets a rollout have the links to itself first, and waits for members that may be restarting. Counting that wait as a failure
// would delay the copies by up to an hour.
func (u *Tracker) awaitCalm(ctx context.Context) error {
	for {
		if err := system.Sleep(ctx, quietTime/2); err != nil || u.isSettled() {
			return err
		}
	}
}

// fetchCopies works through the current plan, and reports whether nothing has to be tried again.
func (u *Tracker) fetchCopies(ctx context.Context) (isDone bool) {
	began := time.Now()
	isDone = true
	p := u.plan()
	defer u.shareArrivals(p)
	for copies := range slices.Chunk(p.copies, imagesAtOnce) {
		var q Question
		for _, part := range copies {
			q.Parts = append(q.Parts, part.Ref)
		}
		found, isCertain := u.survey(ctx, q)
		isDone = isDone && isCertain
		for i, part := range copies {
			if ctx.Err() != nil || !u.isSettled() {
				return false
			}
			if time.Since(began) > maxShift {
				wake(u.wakeTracker) // the next plan has the rest
				return true
			}
			if !found[i].Servable || !u.HasPart(part.Ref) { // the plan may be older than a purge
				continue
			}
			if err := u.fetchCopy(ctx, part); err != nil {
				u.log.Debug("cannot copy a part of an image in use", zap.Stringer("part", part.Ref), zap.Error(err))
				isDone = false
			}
		}
	}
	return isDone
}

// fetchPart gets the content of a part, or only the permission if it is stored already. That does not count as a use.
func (u *Tracker) fetchPart(ctx context.Context, part Ref) error {
	req := Request{Ref: part}.WithUrgency(content.Repair)
	if part.Kind == content.KindBlob {
		return u.fetcher.Download(ctx, req)
	}
	_, err := u.client.Find(ctx, req)
	return err
}

func (u *Tracker) fetchCopy(ctx context.Context, part sizedRef) error {
	err := u.fetchPart(ctx, part.Ref)
	if err == nil && !u.disk.Holds(part.Digest) {
		return content.ErrNoRoom
	}
	if rate := u.placement.CopyRate(); rate > 0 && err == nil {
		err = system.Sleep(ctx, time.Duration(float64(part.size)/float64(rate)*float64(time.Second)))
	}
	return err
}

// countRedundant returns how many of some safe images would also survive the loss of any one member.
func (u *Tracker) countRedundant(ctx context.Context, safe []*Record) (n int) {
	if u.placement == nil {
		return 0
	}
	var parts []Ref
	for _, x := range safe {
		for i := range x.Stored.Manifests + x.Stored.Blobs {
			parts = append(parts, x.Stored.entry(i).in(x.Ref()))
		}
	}
	found := u.placement.HaveTwoCopies(ctx, parts)
	for _, x := range safe {
		count := x.Stored.Manifests + x.Stored.Blobs
		isNamed := !x.Newest().Chosen // see LastNamed
		if isNamed && x.Stored.Complete == x.Newest().Digest && !slices.Contains(found[:count], false) {
			n++
		}
		found = found[count:]
	}
	return n
}
