// Package timing has the arithmetic on times and pauses that an upstream's limits have in common.
package timing

import (
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
)

// Backoff is a pause that doubles with each consecutive failure, up to a maximum.
type Backoff struct{ First, Max time.Duration }

var (
	// Short is for failed requests, and for rate limits that do not say how long they last. Most of those last a second.
	Short = Backoff{time.Second, time.Minute}

	// Long is for refused pulls and rejected credentials.
	Long = Backoff{time.Minute, 15 * time.Minute}
)

// After returns the pause after the nth consecutive failure, counted from 1.
func (b Backoff) After(n int) time.Duration { return min(b.Max, b.First<<min(n-1, 10)) }

// EndOfPause returns when a pause ends that another process has recorded, but no later than longest from now. If the pause began in the
// future, a clock was wrong, and only its length can be trusted.
func EndOfPause(began, until, now time.Time, longest time.Duration) time.Time {
	if began.After(now) && !until.IsZero() {
		until = now.Add(until.Sub(began))
	}
	return system.Earlier(until, now.Add(longest))
}
