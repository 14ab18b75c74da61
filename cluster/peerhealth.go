package cluster

import (
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// peerHealth has statistics about the responses of one member. They determine how long to wait for it, and whether to
// ask it at all.
type peerHealth struct {
	mu             sync.Mutex
	latency        time.Duration                // time until the first response, smoothed; 0: not known
	fails          int                          // consecutive failures
	tripped        bool                         // no requests are sent until a probe succeeds
	lastResponse   time.Time                    // time of the last response
	corruptCount   int                          // recent corrupt responses
	lastCorrupt    time.Time                    // time of the last corrupt response
	corruptDigests map[content.Digest]time.Time // digests for which it sent corrupt bytes, and when
}

const (
	// The timeout for the first response is firstPatience at first, then eight times the usual latency. It is at least
	// minPatience, because a garbage collection or a busy processor may delay a response. All members see the same
	// delays, so they all skip the same slow member.
	firstPatience = time.Second
	minPatience   = 250 * time.Millisecond
	maxPatience   = 3 * time.Second
	// After a failure, no requests are sent for a while, which grows with each failure. Then the member is probed (see
	// probe).
	minPause, maxPause = 500 * time.Millisecond, 4 * time.Second
	// A member that has sent corrupt bytes maxCorruptResponses times gets no requests for corruptCooldown, and again
	// after each further time. A single flipped bit has no consequence. The corrupt bytes reached no client. After
	// corruptReset without corrupt bytes, the count starts anew.
	maxCorruptResponses, corruptCooldown, corruptReset = 3, time.Minute, 10 * time.Minute
	// corruptDigestTTL is how long a member is not asked again for a digest for which it sent corrupt bytes. Its file
	// may be damaged; its scrub will find that.
	corruptDigestTTL = time.Hour
	// maxCorruptDigests limits the size of corruptDigests.
	maxCorruptDigests = 256
)

// available reports whether requests may be sent to the member now.
func (t *peerHealth) available(now time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return !t.tripped && !t.excluded(now)
}

func (t *peerHealth) excluded(now time.Time) bool {
	return t.corruptCount >= maxCorruptResponses && now.Sub(t.lastCorrupt) < corruptCooldown
}

// recordCorrupt records that the member sent corrupt bytes for d.
func (t *peerHealth) recordCorrupt(d content.Digest, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if now.Sub(t.lastCorrupt) > corruptReset {
		t.corruptCount = 0
	}
	t.corruptCount, t.lastCorrupt = t.corruptCount+1, now
	if t.corruptDigests == nil || len(t.corruptDigests) >= maxCorruptDigests {
		t.corruptDigests = map[content.Digest]time.Time{}
	}
	t.corruptDigests[d] = now
}

// sentCorrupt reports whether the member sent corrupt bytes for d recently.
func (t *peerHealth) sentCorrupt(d content.Digest, now time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	at, did := t.corruptDigests[d]
	return did && now.Sub(at) < corruptDigestTTL
}

// failing reports whether the last request to the member failed, or it is excluded because of corrupt bytes.
func (t *peerHealth) failing(now time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.fails > 0 || t.excluded(now)
}

// timeout returns how long to wait for the first response.
func (t *peerHealth) timeout() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.latency == 0 {
		return firstPatience
	}
	return min(maxPatience, max(minPatience, 8*t.latency))
}

// recordResponse records a response and the time that it took.
func (t *peerHealth) recordResponse(took time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.lastResponse = time.Now()
	t.fails, t.tripped = 0, false
	if t.latency == 0 {
		t.latency = max(took, time.Microsecond)
		return
	}
	t.latency += (took - t.latency) / 8
}

// recordProbe records a successful probe. Its latency is not used, because it says little about other requests.
func (t *peerHealth) recordProbe(now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.lastResponse = now
}

// isRecent reports whether the member's state is recent enough, so that no probe is needed.
func (t *peerHealth) isRecent(now time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.tripped || now.Sub(t.lastResponse) < minPatience
}

// recordFailure records a timeout. rest is how long to send no requests. first is false if another request has recorded
// this failure already.
func (t *peerHealth) recordFailure() (rest time.Duration, first bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.tripped {
		return 0, false
	}
	t.tripped = true
	t.fails++
	return min(maxPause, minPause<<min(t.fails-1, 6)), true
}

// allow allows requests again.
func (t *peerHealth) allow() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.tripped = false
}
