package breaker

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/proxy/upstream/internal/timing"
)

// failureThreshold is how many consecutive quick failures open the circuit.
const failureThreshold = 3

// trialBackoff is the pause between trials. At its longest, a dead registry gets about four of them a minute.
var trialBackoff = timing.Backoff{First: time.Second, Max: 15 * time.Second}

// circuit counts the failures since the last success. The zero value is a closed circuit. It has neither a lock nor a clock.
type circuit struct {
	failures                  int
	firstFailure, lastFailure time.Time
	failedObjects             []string // the last few
	hasTimedOut               bool     // the last failure was a timeout
	hasFailedClient           bool     // a client was waiting for one of the failed calls

	lastError  string
	reportedAt time.Time

	avoidUntil time.Time // other endpoints are preferred until then, even if the circuit is closed
	opens      int       // how often it has opened in a row; 0: it is closed
	halfOpenAt time.Time
}

func (c *circuit) isOpen() bool { return c.opens > 0 }

// report shows an error to operators without counting it.
func (c *circuit) report(err error, now time.Time) {
	c.lastError = err.Error()
	c.reportedAt = now
}

// fail counts the failure of a call. Calls that were running together count once, however many one incident has struck.
func (c *circuit) fail(began time.Time, err error, isTimeout bool, now time.Time) {
	c.report(err, now)
	isSameIncident := began.Before(c.lastFailure)
	if isSameIncident && (c.isOpen() || !isTimeout) {
		c.hasTimedOut = c.hasTimedOut || isTimeout
		return
	}
	c.hasTimedOut = isTimeout
	c.failures++
	if c.failures == 1 {
		c.firstFailure = now
	}
	c.lastFailure = now
	c.avoidUntil = now.Add(jittered(timing.Short.After(c.failures)))
	if isTimeout || c.failures >= failureThreshold || c.isOpen() {
		c.reopen(now)
	}
}

// reopen opens the circuit, for longer each time in a row.
func (c *circuit) reopen(now time.Time) {
	c.opens++
	c.halfOpenAt = now.Add(jittered(trialBackoff.After(c.opens)))
}

// hasCounted reports whether an object is already among the consecutive failures, and otherwise adds it. A trial always counts.
func (c *circuit) hasCounted(object string) bool {
	if object == "" || c.isOpen() {
		return false
	}
	if slices.Contains(c.failedObjects, object) {
		return true
	}
	c.failedObjects = append(c.failedObjects[max(0, len(c.failedObjects)-failureThreshold):], object)
	return false
}

// jittered returns between half of a pause and all of it, so that the members of a cluster do not retry in step.
func jittered(pause time.Duration) time.Duration { return pause/2 + rand.N(pause/2+1) }
