package receiver

import (
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// Bytes of a layer that arrive before its delta save nothing, because the delta is needed whole all the same. They only insure a client
// against a delta that takes long or never comes. So the layer is not requested while the delta is likely to be there sooner.

// waiting is the state of a body that has not requested its layer yet.
type waiting struct {
	bytes   int64 // that it counts in Receiver.waiting; 0: it does not wait
	backlog int64 // the most that all bodies have waited for meanwhile
	began   time.Time
	heard   time.Time // when the reader last got a byte
}

const (
	// A client waits for up to this share of the time that the link would need for all layers that wait.
	patienceShare = 2.0 / 3
	// maxMuteWait limits that behind a caching proxy, where the client gets only the header meanwhile.
	maxMuteWait = 30 * time.Second
	// maxMeteredMuteWait is the same limit on a metered link. containerd cancels a pull after five minutes without a byte.
	maxMeteredMuteWait = 4 * time.Minute
	// Whoever is patient waits for longWait, and a second for each longWaitRate bytes.
	longWait, longWaitRate = 10 * time.Minute, 512 << 10
	// reconsiderEvery is how soon a change is noticed, such as a client that joins a background download.
	reconsiderEvery = 100 * time.Millisecond
)

// isPatient reports whether bytes matter more than time: on a metered link, or while no client waits.
func (b *body) isPatient() bool { return b.r.o.Mode() == Wait || !b.hasClient() }

// hasClient reports whether a client waits for the layer, rather than only background work.
func (b *body) hasClient() bool { return content.RequestOf(b.ctx, b.layer).Urgency() < content.Warming }

func (b *body) beginWait() bool {
	b.wait = waiting{bytes: b.end - b.pos, began: time.Now(), heard: time.Now()}
	b.r.waiting.Add(b.wait.bytes)
	return b.isWaiting()
}

func (b *body) endWait() {
	b.r.waiting.Add(-b.wait.bytes)
	b.wait = waiting{}
}

// isWaiting reports whether the wait continues, and ends it if not.
func (b *body) isWaiting() bool {
	if b.wait.bytes == 0 {
		return false
	}
	b.wait.backlog = max(b.wait.backlog, b.r.waiting.Load())
	if time.Since(b.wait.began) >= b.waitLimit() {
		b.endWait()
	}
	return b.wait.bytes > 0
}

// waitLimit returns how long the delta is worth waiting for, counted from the start of the wait.
func (b *body) waitLimit() time.Duration {
	var limit time.Duration
	muteLimit := maxMuteWait
	if b.isPatient() {
		limit = longWait + time.Duration(b.wait.backlog/longWaitRate)*time.Second
		muteLimit = maxMeteredMuteWait
	} else if rate := b.r.rate(b.layer.Registry); rate > 0 && b.search.isComing.Load() {
		limit = time.Duration(patienceShare * float64(b.wait.backlog) / float64(rate) * float64(time.Second))
	}
	if limit > 0 && b.hasClient() && b.r.isBehindCache(b.layer.Registry) {
		return min(limit, muteLimit)
	}
	return limit
}

// readWaiting waits a moment. It returns 0, or a few bytes if the reader has been without any for long.
func (b *body) readWaiting(p []byte) int {
	if time.Since(b.wait.heard) >= maxSilence {
		b.wait.heard = time.Now()
		return b.readFiller(p[:min(len(p), fillerSize)])
	}
	moment := time.NewTimer(reconsiderEvery)
	defer moment.Stop()
	select {
	case <-b.search.done:
	case <-moment.C:
	}
	return 0
}
