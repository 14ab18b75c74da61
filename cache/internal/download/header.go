package download

import (
	"context"
	"errors"
	"time"

	"github.com/tidepool-oci/tidepool/cache/waiting"
)

// waitForHeader adds a reader, and waits until the source has accepted or refused a request. If the source has been silent for too
// long, it returns waiting.ErrOverdue, and the download continues.
func (f *download) waitForHeader(ctx context.Context, r *reader) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case f.entry != nil:
		return errStored
	case f.window != nil && !f.windowHas(r.readRange):
		return errAgain
	}
	f.readers.add(r)
	if r.direct {
		f.dropPeerRequests()
	}
	err := f.awaitResponse(ctx, r)
	if errors.Is(err, errTimeUp) {
		r.mayReturn = true
		return waiting.GiveUp(ctx)
	}
	if err != nil {
		return err
	}
	if isFailure(f.err) {
		return f.err
	}
	return nil
}

// awaitResponse waits until r's response can begin, or returns errTimeUp. f.mu must be held.
func (f *download) awaitResponse(ctx context.Context, r *reader) error {
	if f.needsNoSource(r) {
		return nil
	}
	f.resetSilenceIfIdle()
	overdue := waiting.Overdue(ctx, f.silentSince)
	select {
	case <-overdue: // even after the source's header, so that a client's retry does not join a stalled body if it has an alternative
		return errTimeUp
	default:
	}
	for !f.needsNoSource(r) && !f.isSendingFor(r) {
		f.need(r)
		if err := f.await(ctx, r, 1, overdue); err != nil {
			return err
		}
	}
	return nil
}

// resetSilenceIfIdle keeps the time without any request from counting as the source's silence. f.mu must be held.
func (f *download) resetSilenceIfIdle() {
	if len(f.plan.active) == 0 {
		f.silentSince = time.Now()
	}
}

// needsNoSource reports whether all of r's range has arrived, or the download has ended. f.mu must be held.
func (f *download) needsNoSource(r *reader) bool {
	return f.entry != nil || f.err != nil || f.plan.received.Reach(r.off) >= f.plan.last(r.readRange)
}

// isSendingFor reports whether the source has accepted a request that lets r's response begin. For a client, any request does: the one
// for its own range may be queued behind the others for minutes. Another member waits for its own range, because it gets keepalives only
// before the header. f.mu must be held.
func (f *download) isSendingFor(r *reader) bool {
	at := f.plan.received.Reach(r.off)
	for _, seg := range f.plan.active {
		reachesReader := f.plan.noRanges || seg.pos <= at && at < seg.end
		if seg.answered && (reachesReader || !r.direct) {
			return true
		}
	}
	return false
}
