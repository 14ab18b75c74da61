package ratelimit

import (
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/proxy/upstream/internal/timing"
)

// Snapshot is what the next process needs in order to stay within the limit. Its JSON is part of a stored format.
type Snapshot struct {
	RetryAfter time.Time `json:"quiet,omitzero"`   // the end of a pause that the endpoint has asked for
	Throttled  time.Time `json:"refused,omitzero"` // when it asked
	Sent       []Batch   `json:"sent,omitempty"`
}

// Batch is a number of requests that count against a configured rate, and the time of the last of them.
type Batch struct {
	At time.Time `json:"at"`
	N  int       `json:"n"`
}

// batchesPerWindow keeps a snapshot small at any rate.
const batchesPerWindow = 60

// Snapshot returns the state for Restore.
func (l *Limiter) Snapshot() (snapshot Snapshot) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := &l.schedule
	now := time.Now()
	if s.retryAfter.After(now) {
		snapshot.RetryAfter = s.retryAfter.UTC()
		snapshot.Throttled = s.lastThrottle.UTC()
	}
	if !l.IsConfigured() {
		return snapshot
	}
	s.prune(now)
	batchLength := max(time.Minute, s.configured.Window) / batchesPerWindow
	var batchStart time.Time
	for _, sent := range s.sent {
		if len(snapshot.Sent) == 0 || sent.Sub(batchStart) >= batchLength {
			batchStart = sent
			snapshot.Sent = append(snapshot.Sent, Batch{})
		}
		batch := &snapshot.Sent[len(snapshot.Sent)-1]
		batch.At = sent.UTC()
		batch.N++
	}
	return snapshot
}

// Restore continues from a snapshot, but pauses for at most maxPause. It tolerates any values, because the file may be corrupt and the clock
// may have been set back.
func (l *Limiter) Restore(snapshot Snapshot, maxPause time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := &l.schedule
	now := time.Now()
	s.retryAfter = timing.EndOfPause(snapshot.Throttled, snapshot.RetryAfter, now, maxPause)
	s.pausedUntil = s.retryAfter
	s.lastThrottle = system.Earlier(snapshot.Throttled, now)
	for _, batch := range snapshot.Sent {
		for range min(batch.N, MaxRequests-len(s.sent)) {
			s.sent = append(s.sent, system.Earlier(batch.At, now))
		}
	}
	slices.SortFunc(s.sent, time.Time.Compare)
}
